/** The driver of `protocols/resumption`: issues tickets, and moves suspended channels to new carriers. */

import { MeshError } from '../../../protocols/errors.ts'
import { RESUME, TICKET_BYTES } from '../../../protocols/resumption/constants.ts'
import {
  decodeResumeAnswer,
  decodeResumeRequest,
  encodeResumeAnswer,
  encodeResumeRequest,
  RESUME_ANSWER_BYTES,
  RESUME_REQUEST_BYTES,
  type ResumeRequest
} from '../../../protocols/resumption/handshake.ts'
import type { Channel, Clock, Host, RandomSource } from '../../base/ports.ts'
import { mute, readHead } from './carrier.ts'
import { type ChannelOwner, ResumableChannel } from './resumable-channel.ts'

export interface ChannelResumerOptions {
  readonly host: Host
  readonly clock: Clock
  readonly rng: RandomSource
  readonly limits: { readonly handshakeTimeout: number }
}

interface PeerChannels extends ChannelOwner {
  readonly byTicket: Map<string, ResumableChannel>
  /** The outbound carriers whose tickets have yet to arrive. */
  opening: number
}

/**
 * Either side may resume a channel, because only one of them may have noticed the loss. The higher attempt number wins,
 * so crossing and late requests are harmless. Tickets are random, belong to one peer and exist only in memory, so no
 * other process can resume.
 */
export class ChannelResumer {
  readonly #options: ChannelResumerOptions
  readonly #changed: (peer: string) => void
  readonly #moved: (peer: string) => void
  readonly #peers = new Map<string, PeerChannels>()
  readonly #attempts = new Map<ResumableChannel, AbortController>()

  /** `changed` is called when a channel with the peer is suspended, or no longer is, and `moved` when it has a new carrier. */
  constructor(options: ChannelResumerOptions, changed: (peer: string) => void, moved: (peer: string) => void) {
    this.#options = options
    this.#changed = changed
    this.#moved = moved
  }

  listen(): void {
    this.#options.host.handle(RESUME, (carrier) => void this.#serve(carrier))
  }

  /** Starts a channel on an inbound carrier. */
  accept(carrier: Channel): ResumableChannel {
    const ticket = Buffer.from(this.#options.rng.bytes(TICKET_BYTES))
    carrier.write(ticket)
    return this.#add(carrier, ticket.toString('hex'))
  }

  /** Starts a channel on an outbound carrier. Nothing has been sent if this rejects. */
  async open(carrier: Channel, signal: AbortSignal, take: (channel: ResumableChannel) => void): Promise<void> {
    const channels = this.#channelsOf(carrier.peer)
    channels.opening++
    try {
      await readHead(carrier, TICKET_BYTES, signal, (ticket) => take(this.#add(carrier, ticket.toString('hex'))))
    } finally {
      channels.opening--
      this.#forgetIfUnused(carrier.peer)
    }
  }

  of(peer: string): ResumableChannel[] {
    return [...(this.#peers.get(peer)?.byTicket.values() ?? [])]
  }

  /** Starts an attempt for each of the peer's suspended channels that has none. */
  resume(peer: string): void {
    for (const channel of this.of(peer)) {
      if (channel.isSuspended && !this.#attempts.has(channel)) void this.#attempt(channel)
    }
  }

  /** Resumes the relayed channels that this side has opened on the peer's direct connection. */
  leaveRelay(peer: string): void {
    for (const channel of this.of(peer)) {
      const isRelayed = channel.hasCarrier && channel.transport === 'relay'
      if (isRelayed && channel.direction === 'outbound' && !this.#attempts.has(channel)) void this.#attempt(channel)
    }
  }

  /** Ends the attempts on a connection that has closed. */
  disconnected(peer: string): void {
    for (const channel of this.of(peer)) this.#cancel(channel)
  }

  #add(carrier: Channel, ticket: string): ResumableChannel {
    const channels = this.#channelsOf(carrier.peer)
    if (channels.byTicket.has(ticket)) throw new MeshError('ERR_PROTOCOL', `${carrier.peer} issued a ticket twice.`)
    const channel = new ResumableChannel(channels, ticket, carrier)
    channels.byTicket.set(ticket, channel)
    return channel
  }

  #channelsOf(peer: string): PeerChannels {
    const channels: PeerChannels = this.#peers.get(peer) ?? {
      kept: 0,
      opening: 0,
      byTicket: new Map(),
      suspended: () => this.#changed(peer),
      ended: (channel) => {
        channels.byTicket.delete(channel.ticket)
        this.#cancel(channel)
        this.#forgetIfUnused(peer)
      }
    }
    this.#peers.set(peer, channels)
    return channels
  }

  #forgetIfUnused(peer: string): void {
    const channels = this.#peers.get(peer)
    if (channels?.byTicket.size === 0 && channels.opening === 0) this.#peers.delete(peer)
  }

  #cancel(channel: ResumableChannel): void {
    this.#attempts.get(channel)?.abort(new MeshError('ERR_ABORTED', 'The attempt to resume is no longer needed.'))
    this.#attempts.delete(channel)
  }

  async #attempt(channel: ResumableChannel): Promise<void> {
    const { host } = this.#options
    const { peer, ticket } = channel
    const attempt = new AbortController()
    const { signal } = attempt
    this.#attempts.set(channel, attempt)
    let release: (() => void) | undefined
    try {
      const isSame =
        channel.transport !== 'relay' && host.connections(peer).some((c) => c.transport === channel.transport)
      const carrier = await host.open(peer, RESUME, { signal, transport: isSame ? channel.transport : undefined })
      if (signal.aborted) return mute(carrier).abort(signal.reason)
      release = channel.hold()
      channel.attempt = nextAttempt(channel)
      carrier.write(encodeResumeRequest({ ticket, attempt: channel.attempt, received: channel.received }))
      await readHead(carrier, RESUME_ANSWER_BYTES, signal, (answer) => {
        const received = decodeResumeAnswer(answer)
        if (received === undefined) throw new MeshError('ERR_UNSUPPORTED', `${peer} does not know the ticket.`)
        this.#continue(channel, carrier, received)
      })
    } catch (error) {
      if (signal.aborted) return
      this.#attempts.delete(channel)
      // A remaining carrier still delivers the last bytes of a channel that the peer has closed.
      if ((error as MeshError).code !== 'ERR_UNSUPPORTED' || !channel.isSuspended) return
      const message = `The link cannot resume, because ${peer} has closed it or has restarted.`
      channel.abort(new MeshError('ERR_LINK_CLOSED', message, { cause: channel.lossCause }))
      this.#changed(peer)
    } finally {
      release?.()
    }
  }

  async #serve(carrier: Channel): Promise<void> {
    const { clock, limits } = this.#options
    const deadline = new AbortController()
    const timer = clock.after(limits.handshakeTimeout, () => deadline.abort())
    const answer = (request: Buffer): void => this.#answer(carrier, decodeResumeRequest(request))
    // A failure resets the carrier, and the peer tries again.
    await readHead(carrier, RESUME_REQUEST_BYTES, deadline.signal, answer).catch(() => {})
    timer.cancel()
  }

  #answer(carrier: Channel, { ticket, attempt, received }: ResumeRequest): void {
    const channels = this.#peers.get(carrier.peer)
    const channel = channels?.byTicket.get(ticket)
    if (channel === undefined) {
      if (channels?.opening) throw new MeshError('ERR_ABORTED', 'The ticket may still be on its way.')
      mute(carrier).write(encodeResumeAnswer(undefined))
      carrier.close().catch(() => {})
      return
    }
    if (attempt <= channel.attempt) throw new MeshError('ERR_ABORTED', 'A later attempt has replaced this one.')
    channel.attempt = attempt
    carrier.write(encodeResumeAnswer(channel.received))
    this.#continue(channel, carrier, received)
  }

  #continue(channel: ResumableChannel, carrier: Channel, received: number): void {
    this.#cancel(channel)
    this.#moved(channel.peer)
    channel.continueOn(carrier, received)
    this.#changed(channel.peer)
  }
}

/** The side that opened the channel uses even numbers, and the other side odd ones. */
function nextAttempt({ attempt, direction }: ResumableChannel): number {
  return attempt + (attempt % 2 === (direction === 'outbound' ? 0 : 1) ? 2 : 1)
}
