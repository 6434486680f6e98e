/** Sends agents' messages and calls to the processes of one Erlang node, and matches the replies. */

import { inspect } from 'node:util'
import { type TypedPayload, writeCall, writeCast } from '../../../protocols/distributed-erlang/mail.ts'
import { parsePid } from '../../../protocols/distributed-erlang/marks.ts'
import { MAX_ATOM } from '../../../protocols/envelope/erlang-term/constants.ts'
import { writeData } from '../../../protocols/envelope/erlang-term/data-writer.ts'
import { type Pid, Reference } from '../../../protocols/envelope/erlang-term/terms.ts'
import { DEFAULT_TYPE } from '../../../protocols/envelope/message/create.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { Kind, refuse } from '../../../protocols/envelope/values/kinds.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { type HasId, IdTable } from '../../base/core/collections/id-table.ts'
import type { Clock } from '../../base/ports.ts'
import { sourceIn } from '../../base/source.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import { agentOf } from '../../messaging/source.ts'
import type { ErlangConnection } from './connection.ts'
import type { PidTable } from './processes.ts'

/** At this limit the oldest monitor is removed. It is set again on the next send to that process. */
const MAX_MONITORS = 4_096
/** Only 18 bits of a reference's first word are significant. */
const FIRST_WORD = 2 ** 18

/** A remote target process. It is monitored to detect undeliverable messages. */
interface RemoteProcess {
  readonly name: string
  readonly to: Pid | string
  /** The encoded control message that precedes each send. */
  readonly head: Uint8Array
  readonly watch: number
  /** The exit reason, once the process is down. */
  gone: unknown
}

/** A pending call. It ends with a reply or when its process exits. */
interface PendingCall extends HasId {
  readonly process: RemoteProcess
  answered(data: unknown): void
  failed(error: MeshError): void
}

export class OutboundSignals {
  readonly #connection: ErlangConnection
  readonly #processes: PidTable
  readonly #clock: Clock
  readonly #measured: (rtt: number) => void
  readonly #addressed = new Map<string, RemoteProcess>()
  readonly #watches = new Map<number, RemoteProcess>()
  readonly #awaited: IdTable<PendingCall>
  #numbers = 0
  #unconfirmed: { inbound: Inbound; process: RemoteProcess }[] = []

  constructor(connection: ErlangConnection, processes: PidTable, clock: Clock, measured: (rtt: number) => void) {
    this.#connection = connection
    this.#processes = processes
    this.#clock = clock
    this.#measured = measured
    this.#awaited = new IdTable(connection.peer.creation)
  }

  /** Whether any call is waiting for a reply. */
  get waits(): boolean {
    return this.#awaited.size > 0
  }

  /** Sends `Process ! Data`, or a cast if the message has an explicit type. */
  deliver(inbound: Inbound): void {
    const process = this.#process(inbound.target)
    if (process === undefined) {
      inbound.refuse(absent(inbound.target))
      return
    }
    const payload = typedPayloadOf(inbound.message)
    try {
      if (payload.type === undefined) this.#connection.send(process.head, writeData, payload.data)
      else this.#connection.send(process.head, writeCast, payload)
    } catch {
      inbound.refuse(unwritable(payload.data))
      return
    }
    if (inbound.timeout === undefined) this.#completeWhenWritable(inbound)
    else this.#confirm(inbound, process)
  }

  /** Completes an unacknowledged send once the socket has capacity. */
  #completeWhenWritable(inbound: Inbound): void {
    const whenWritable = this.#connection.whenWritable()
    if (whenWritable === undefined) inbound.done()
    else void whenWritable.then(() => inbound.done())
  }

  /**
   * Erlang has no acknowledgements, but handles a connection's signals in order. Once `net_kernel` answers a later
   * call, the message is in the target's mailbox or a `down` signal has arrived.
   */
  #confirm(inbound: Inbound, process: RemoteProcess): void {
    if (this.#unconfirmed.push({ inbound, process }) === 1) queueMicrotask(() => this.#ask())
  }

  #ask(): void {
    const asked = this.#unconfirmed
    const from = this.#clock.monotonic()
    this.#unconfirmed = []
    const end = (error?: MeshError): void => {
      for (const { inbound, process } of asked) {
        const failure = error ?? (process.gone === undefined ? undefined : absent(process.name))
        if (failure === undefined) inbound.done()
        else inbound.refuse(failure)
      }
    }
    const question = { type: 'is_auth', data: { $atom: this.#processes.self.node } }
    this.#call(this.#process('net_kernel')!, this.#processes.self, question, {
      answered: () => {
        this.#measured(this.#clock.monotonic() - from)
        end()
      },
      failed: end
    })
  }

  /** Performs `gen_server:call`. The caller's cancellation is the only timeout. */
  serve(call: ServedCall): void {
    call.release()
    // The call may have been cancelled while the connection was being set up.
    if (call.finished) return
    const { message, target } = call
    const payload = typedPayloadOf(message)
    if (sourceIn(payload.data) !== undefined) {
      call.fail(new MeshError('ERR_UNSUPPORTED', 'A stream cannot be sent to an Erlang process'))
      return
    }
    const process = this.#process(target)
    if (process === undefined) {
      call.fail(absent(target))
      return
    }
    const source = sourceOf(this.#connection.peer.node, target)
    const attributes = { source, type: `${message.type}.reply` }
    try {
      const number = this.#call(process, this.#processes.pid(agentOf(message.source)), payload, {
        answered: (data) => {
          if (call.stream) {
            call.part(attributes, data)
            call.end()
          } else call.reply(attributes, data)
        },
        failed: (error) => call.fail(error, error.code === 'ERR_HANDLER')
      })
      call.onCancel = () => this.#awaited.delete(number)
    } catch {
      call.fail(unwritable(payload.data))
    }
  }

  #call(process: RemoteProcess, pid: Pid, payload: TypedPayload, end: Omit<PendingCall, 'number' | 'process'>): number {
    const number = ++this.#numbers
    this.#connection.send(process.head, writeCall, { pid, tag: this.#reference(number) }, payload)
    this.#awaited.add({ number, process, ...end })
    this.#connection.resume()
    return number
  }

  /** Handles a reply. Replies to cancelled calls are ignored. */
  replied({ words }: Reference, data: unknown): void {
    const awaited = this.#awaited.get(numberOf(words))
    if (awaited === undefined) return
    this.#awaited.delete(awaited.number)
    if (data instanceof MeshError) awaited.failed(data)
    else awaited.answered(data)
  }

  /** Fails the pending calls to a monitored process that has exited. */
  down({ words }: Reference, reason: unknown): void {
    const process = this.#watches.get(numberOf(words))
    if (process === undefined) return
    this.#forget(process)
    process.gone = reason
    for (const awaited of this.#awaited.values()) {
      if (awaited.process !== process) continue
      this.#awaited.delete(awaited.number)
      awaited.failed(reason === 'noproc' ? absent(process.name) : ended(process.name, reason))
    }
  }

  /** Fails all pending calls and unconfirmed messages. */
  close(error: MeshError): void {
    for (const awaited of this.#awaited.values()) {
      this.#awaited.delete(awaited.number)
      awaited.failed(error)
    }
    for (const { inbound } of this.#unconfirmed.splice(0)) inbound.refuse(error)
  }

  /** Returns undefined for an invalid atom, or for a pid of another node, which would make the peer disconnect. */
  #process(name: string): RemoteProcess | undefined {
    const known = this.#addressed.get(name)
    if (known !== undefined) return known
    const to = parsePid(name) ?? name
    if (typeof to === 'string' ? !isAtom(to) : to.node !== this.#connection.peer.node) return undefined
    if (this.#addressed.size >= MAX_MONITORS) this.#unwatch()
    const { self } = this.#processes
    const process = { name, to, head: this.#connection.headOf(self, to), watch: ++this.#numbers, gone: undefined }
    this.#addressed.set(name, process)
    this.#watches.set(process.watch, process)
    this.#connection.signals.monitor(self, to, this.#reference(process.watch))
    return process
  }

  #unwatch(): void {
    const [oldest] = this.#addressed.values()
    this.#forget(oldest!)
    this.#connection.signals.demonitor(this.#processes.self, oldest!.to, this.#reference(oldest!.watch))
  }

  #forget({ name, watch }: RemoteProcess): void {
    this.#addressed.delete(name)
    this.#watches.delete(watch)
  }

  #reference(number: number): Reference {
    const { node, creation } = this.#processes.self
    return new Reference(node, creation, [number % FIRST_WORD, Math.floor(number / FIRST_WORD), 0])
  }
}

function isAtom(name: string): boolean {
  return [...name].length <= MAX_ATOM && name.isWellFormed()
}

function numberOf(words: readonly number[]): number {
  return words[0]! + words[1]! * FIRST_WORD
}

/** The default message type is not sent to Erlang. */
function typedPayloadOf({ type, data }: Message): TypedPayload {
  return { type: type === DEFAULT_TYPE ? undefined : type, data }
}

function absent(name: string): MeshError {
  return new MeshError('ERR_NO_RESPONDERS', `there is no process ${name}`)
}

/** Reported as a handler error, because the call may have caused the exit. */
function ended(name: string, reason: unknown): MeshError {
  const text = typeof reason === 'string' ? reason : inspect(reason)
  return new MeshError('ERR_HANDLER', `the process ${name} ended: ${text}`)
}

/** The CloudEvents source of an Erlang process's replies. */
function sourceOf(node: string, process: string): string {
  return `erlang://${node}/${encodeURIComponent(process)}`
}

function unwritable(data: unknown): unknown {
  try {
    return refuse(data, Kind.refused | Kind.loneSurrogate, 'an Erlang term')
  } catch (error) {
    return error
  }
}
