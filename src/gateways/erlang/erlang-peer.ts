/** One remote Erlang node as a routing target. It is dialled on first use unless it has already connected. */

import type { Socket } from 'node:net'
import type { Identity } from '../../../protocols/distributed-erlang/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { DecodeBudget } from '../../base/decode-budget.ts'
import type { Clock } from '../../base/ports.ts'
import type { FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import type { ServedCall } from '../../messaging/calls/served-call.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { ForeignHost } from '../../routing/foreign-types.ts'
import { ErlangConnection } from './connection.ts'
import { InboundSignals, type LocalAgents } from './inbound-signals.ts'
import { OutboundSignals } from './outbound-signals.ts'
import type { PidTable } from './processes.ts'

export interface ErlangPeerOptions {
  peer: string
  region: string | undefined
  zone: string | undefined
  clock: Clock
  scheduler: FlushScheduler
  tickTime: number
  messageBytes: number
  decoding: DecodeBudget
  processes: PidTable
  agents: LocalAgents
  /** Resolves when the node is connected. */
  dial: () => Promise<void>
  measured: (rtt: number) => void
  up: () => void
  down: (error: Error | undefined) => void
}

/** A connection with its outbound and inbound signal handlers. */
interface Contact {
  readonly connection: ErlangConnection
  readonly outbound: OutboundSignals
  readonly inbound: InboundSignals
}

export class ErlangPeer implements ForeignHost {
  readonly peer: string
  readonly transport = 'erlang'
  readonly region: string | undefined
  readonly zone: string | undefined
  readonly #options: ErlangPeerOptions
  #contact: Contact | undefined
  /** Sends waiting for a connection, in order. The senders' windows bound this queue. */
  #waiting: ((contact: Contact | MeshError) => void)[] = []

  constructor(options: ErlangPeerOptions) {
    this.#options = options
    this.peer = options.peer
    this.region = options.region
    this.zone = options.zone
  }

  get connected(): boolean {
    return this.#contact !== undefined
  }

  readonly deliver = (inbound: Inbound): void => {
    this.#with((contact) => {
      if (contact instanceof MeshError) inbound.refuse(contact)
      else contact.outbound.deliver(inbound)
    })
  }

  readonly serve = (call: ServedCall): void => {
    this.#with((contact) => {
      if (contact instanceof MeshError) call.fail(contact)
      else contact.outbound.serve(call)
    })
  }

  #with(use: (contact: Contact | MeshError) => void): void {
    if (this.#contact !== undefined) use(this.#contact)
    else if (this.#waiting.push(use) === 1) void this.#dial()
  }

  async #dial(): Promise<void> {
    let cause: unknown
    try {
      await this.#options.dial()
      // `adopt` has flushed the queue. If the connection has failed since, newer entries fail below.
      if (this.#contact !== undefined) return
    } catch (error) {
      cause = error
    }
    this.#settle(cause instanceof MeshError ? cause : this.#lost(cause))
  }

  #lost(cause: unknown): MeshError {
    return new MeshError('ERR_LINK_CLOSED', `The connection to ${this.peer} was lost`, { cause })
  }

  #settle(contact: Contact | MeshError): void {
    for (const use of this.#waiting.splice(0)) use(contact)
  }

  /** Takes ownership of an authenticated socket. */
  adopt(socket: Socket, peer: Identity, rest: Buffer): void {
    const { clock, processes, agents, decoding, measured, up } = this.#options
    this.#contact?.connection.close(new MeshError('ERR_LINK_CLOSED', `${this.peer} reconnected`))
    const connection: ErlangConnection = new ErlangConnection({
      ...this.#options,
      socket,
      peer,
      signal: (signal, input) => contact.inbound.signal(signal, input),
      closed: (error) => this.#closed(contact, error)
    })
    const outbound = new OutboundSignals(connection, processes, clock, measured)
    const inbound = new InboundSignals({ decoding, connection, outbound, agents, processes })
    const contact: Contact = { connection, outbound, inbound }
    this.#contact = contact
    up()
    this.#settle(contact)
    connection.read(rest)
  }

  #closed(contact: Contact, cause: Error | undefined): void {
    const current = this.#contact === contact
    // Cleared first, because the sends that fail below may be retried synchronously.
    if (current) this.#contact = undefined
    contact.outbound.close(this.#lost(cause))
    contact.inbound.close()
    if (current) this.#options.down(cause)
  }

  /** Called when the last instance of an agent has left the mesh. */
  gone(agent: string): void {
    this.#contact?.inbound.gone(agent)
  }

  close(): void {
    this.#contact?.connection.close()
  }
}
