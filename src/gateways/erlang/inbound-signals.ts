/** Handles the signals that arrive from one Erlang node: messages, calls, monitors and links. */

import {
  type Client,
  type Mail,
  readMail,
  replyTo,
  type TypedPayload,
  writeReply
} from '../../../protocols/distributed-erlang/mail.ts'
import type { Addressee, Signal } from '../../../protocols/distributed-erlang/messages.ts'
import { MAX_ATOM } from '../../../protocols/envelope/erlang-term/constants.ts'
import type { TermInput } from '../../../protocols/envelope/erlang-term/input.ts'
import { ImproperList, Pid, Reference } from '../../../protocols/envelope/erlang-term/terms.ts'
import { toRemoteShape } from '../../../protocols/errors.ts'
import { type DecodeBudget, DecodeReservation } from '../../base/decode-budget.ts'
import type { ErlangConnection } from './connection.ts'
import { MonitorTable } from './monitor-table.ts'
import type { OutboundSignals } from './outbound-signals.ts'
import type { PidTable } from './processes.ts'

/** The mesh's agents, as seen by an Erlang node. */
export interface LocalAgents {
  has(agent: string): boolean
  /** Resolves when there is capacity for more. Reports lost and undecodable messages itself. */
  cast(agent: string, payload: TypedPayload): Promise<unknown>
  /** Resolves with the agent's reply. */
  ask(agent: string, payload: TypedPayload, signal: AbortSignal): Promise<unknown>
}

/** Reading pauses when this many of a node's messages are in flight. */
const MAX_IN_FLIGHT = 1_024
/** The process that answers `net_adm:ping`. */
const KERNEL = 'net_kernel'

interface InboundSignalsComponents {
  connection: ErlangConnection
  agents: LocalAgents
  processes: PidTable
  outbound: OutboundSignals
  decoding: DecodeBudget
}

export class InboundSignals {
  readonly #components: InboundSignalsComponents
  readonly #monitors = new MonitorTable()
  #inFlight = 0

  constructor(components: InboundSignalsComponents) {
    this.#components = components
  }

  /** For a 'send' signal, `input` is positioned at the message. Throws `ERR_MALFORMED`. */
  signal(signal: Signal, input: TermInput): void {
    const { outbound } = this.#components
    switch (signal.kind) {
      case 'send':
        this.#sent(signal.to, input)
        break
      case 'monitor':
        this.#monitored(signal)
        break
      case 'demonitor':
        this.#monitors.demonitor(signal.reference)
        break
      case 'down':
        outbound.down(signal.reference, signal.reason)
        break
      case 'link':
        this.#linked(signal)
        break
      case 'unlink':
        this.#monitors.unlink(signal.from, signal.to)
        this.#components.connection.signals.unlinked(signal.id, signal.to, signal.from)
        break
      case 'exit':
        this.#monitors.unlink(signal.from, signal.to)
        break
    }
  }

  /** Replies arrive only at pids and aliases. A message to a registered name always goes to the agent. */
  #sent(to: Addressee, input: TermInput): void {
    const { processes, outbound, decoding } = this.#components
    const reservation = new DecodeReservation(decoding)
    const mail = readMail(input, typeof to === 'string' ? undefined : processes.self.node, reservation)
    const name = to instanceof Pid ? processes.name(to) : to
    if (mail.kind === 'call' && typeof name === 'string' && name !== KERNEL) {
      void this.#called(name, mail.client, mail).finally(() => reservation.release())
      return
    }
    reservation.release()
    if (mail.kind === 'reply') outbound.replied(mail.reference, mail.data)
    else if (name === KERNEL) this.#kernel(mail)
    else if (typeof name === 'string')
      this.#onCast(name, mail.kind === 'cast' ? mail : { type: undefined, data: mail.data })
  }

  /** `{is_auth, Node}` asks whether the cookies match, which the handshake has already proved. */
  #kernel(mail: Mail): void {
    if (mail.kind === 'call') this.#answer(mail.client, mail.type === 'is_auth' ? { $atom: 'yes' } : { $atom: 'error' })
  }

  #onCast(agent: string, payload: TypedPayload): void {
    this.#enter()
    void this.#components.agents.cast(agent, payload).finally(() => this.#leave())
  }

  async #called(agent: string, client: Client, payload: TypedPayload): Promise<void> {
    const gone = new AbortController()
    const reference = referenceOf(client)
    if (reference !== undefined) this.#monitors.called(reference, () => gone.abort())
    this.#enter()
    try {
      this.#answer(client, await this.#components.agents.ask(agent, payload, gone.signal))
    } catch (error) {
      if (gone.signal.aborted) return
      this.#answer(client, failure(error))
    } finally {
      if (reference !== undefined) this.#monitors.called(reference, undefined)
      this.#leave()
    }
  }

  #answer(client: Client, data: unknown): void {
    const { connection, processes } = this.#components
    connection.send(connection.headOf(processes.self, replyTo(client)), writeReply, client, data)
  }

  /** Keeps reading while a reply is expected. A busy agent may be waiting for it, and pausing would deadlock. */
  #enter(): void {
    const { connection, outbound } = this.#components
    if (++this.#inFlight >= MAX_IN_FLIGHT && !outbound.waits) connection.pause()
  }

  #leave(): void {
    if (--this.#inFlight === MAX_IN_FLIGHT >> 1) this.#components.connection.resume()
  }

  #monitored({ from, to, reference }: Extract<Signal, { kind: 'monitor' | 'demonitor' }>): void {
    const agent = this.#agentName(to)
    if (agent !== undefined && this.#monitors.monitor(agent, from, to, reference)) return
    this.#components.connection.signals.down(to, from, reference, agent === undefined ? 'noproc' : 'system_limit')
  }

  #linked({ from, to }: { from: Pid; to: Pid }): void {
    const agent = this.#agentName(to)
    if (agent !== undefined && this.#monitors.link(agent, from, to)) return
    this.#components.connection.signals.exit(to, from, agent === undefined ? 'noproc' : 'system_limit')
  }

  #agentName(process: Pid | string): string | undefined {
    const name = process instanceof Pid ? this.#components.processes.name(process) : process
    return name !== undefined && (name === KERNEL || this.#components.agents.has(name)) ? name : undefined
  }

  /** Called when the last instance of an agent has left the mesh. */
  gone(agent: string): void {
    this.#monitors.gone(agent, () => this.#components.connection.signals)
  }

  close(): void {
    this.#monitors.close()
  }
}

/** Converts any error to an encodable `{error, {Code, Message}}`. */
function failure(error: unknown): unknown {
  const { code, message } = toRemoteShape(error)
  const name = code.slice(0, MAX_ATOM).toWellFormed()
  return { $tuple: [{ $atom: 'error' }, { $tuple: [{ $atom: name }, message.toWellFormed()] }] }
}

/** Extracts the monitor reference from a `gen_server:call` tag, which may wrap it in an alias. */
function referenceOf({ tag }: Client): Reference | undefined {
  const inner = Array.isArray(tag) ? tag[0] : tag
  const reference = inner instanceof ImproperList ? inner.tail : inner
  return reference instanceof Reference ? reference : undefined
}
