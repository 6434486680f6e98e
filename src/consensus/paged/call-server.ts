/** Answers the calls that arrive on a `CallChannel`. */

import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import { type DecodedCall, decodeCall, encodeReply, type Piece } from '../../../protocols/paged-groups/codec.ts'
import type { AnyCall, LinkCall, Reply } from '../../../protocols/paged-groups/messages.ts'
import type { Timer } from '../../base/ports.ts'
import type { Link } from '../../links/types.ts'
import { CallBudget, type SlowTransfer } from './call-budget.ts'
import { type Arriving, CallLink, type Outgoing, PROMPT_MS, SMALL_BYTES } from './call-link.ts'
import { type CallChannelComponents, SLACK_BYTES } from './call-types.ts'

/** A reply up to this size stays on the normal lane even behind a backlog. */
const TINY_BYTES = 2_048

class ServedLink extends CallLink {
  /** The calls being served. */
  open = 0
  /** The number by which the caller pairs a bulk link with this one. */
  ticket: number | undefined
  /** The caller's link of the other lane. */
  partner: ServedLink | undefined
  /** The moved replies that wait for a partner, since when in monotonic ms, and the deadline for it. */
  readonly parked: Outgoing[] = []
  parkedAt = 0
  pairTimer: Timer | undefined

  override slowTransfer(now: number): SlowTransfer | undefined {
    if (this.parked.length === 0 || now - this.parkedAt <= PROMPT_MS) return super.slowTransfer(now)
    const bytes = this.parked.reduce((sum, reply) => sum + reply.bytes.length, super.slowTransfer(now)?.bytes ?? 0)
    const drop = (): void => this.link.abort(new MeshError('ERR_OVERLOADED', 'Too many large replies are unread.'))
    return { bytes, needs: Number.MAX_VALUE, drop }
  }
}

export class CallServer<Call extends AnyCall> {
  readonly #components: CallChannelComponents<Call>
  readonly #links = new Map<Link, ServedLink>()
  readonly #byTicket = new Map<number, ServedLink>()
  readonly #budget = new CallBudget(() => {
    const now = this.#components.clock.monotonic()
    return [...this.#links.values()].flatMap((link) => link.slowTransfer(now) ?? [])
  })
  #tickets = 0

  constructor(components: CallChannelComponents<Call>) {
    this.#components = components
  }

  onPiece(link: Link, piece: Piece): void {
    const { clock, limits, protocol } = this.#components
    let served = this.#links.get(link)
    if (served === undefined) this.#links.set(link, (served = new ServedLink(link, clock, limits.readTimeout)))
    const arriving = served.arriving ?? this.#begin(served, piece)
    if (piece.left > 0 && arriving.pieces && !this.#budget.admitsPiece(arriving.size - arriving.left))
      this.#release(link.peer, arriving)
    // Making room may have dropped this link.
    if (link.closed) return
    const whole = served.read(piece)
    if (arriving.pieces !== undefined) this.#budget.unarrived -= piece.bytes.length
    if (piece.left > 0) return
    const decoded = whole && decodeCall(protocol, whole)
    served.arriving = undefined
    void this.#answer(served, arriving, decoded)
  }

  #begin(served: ServedLink, { number, left, bytes }: Piece): Arriving {
    const { link } = served
    const size = left + bytes.length
    this.#budget.open(link.peer)
    const arriving: Arriving = (served.arriving = { number, size, left: size, pieces: undefined })
    if (this.#isTooLarge(size) || !this.#budget.admitsCall(link.peer, size) || link.closed) return arriving
    arriving.pieces = []
    this.#budget.add(link.peer, size)
    this.#budget.unarrived += size
    return arriving
  }

  /** Frees the call's bytes. Its further pieces are discarded. */
  #release(peer: string, arriving: Arriving): void {
    if (arriving.pieces === undefined) return
    arriving.pieces = undefined
    this.#budget.add(peer, -arriving.size)
    this.#budget.unarrived -= arriving.left
  }

  async #answer(served: ServedLink, arrived: Arriving, decoded: DecodedCall<Call> | undefined): Promise<void> {
    const { link } = served
    const { peer } = link
    let reply: Reply
    served.open++
    try {
      reply = decoded === undefined ? this.#refusal(peer, arrived.size) : { value: await this.#serve(served, decoded) }
    } catch (error) {
      reply = { error: toRemoteShape(error), leader: (error as MeshError).details?.['leader'] as string | undefined }
    }
    this.#release(peer, arrived)
    let bytes = encodeReply(link.closed ? { value: undefined } : reply)
    if (!this.#budget.admitsReply(peer, bytes.length)) bytes = encodeReply(this.#refusal(peer, 0))
    const outgoing = this.#charged(served, arrived.number, bytes, () => {
      this.#budget.close(peer)
      served.open--
    })
    if (link.closed) outgoing.done!()
    else this.#send(served, outgoing, decoded?.call)
  }

  #serve(served: ServedLink, { call, linkCall, body }: DecodedCall<Call>): unknown {
    const { link } = served
    if (call !== undefined) return this.#components.serve(link.peer, call, body, () => !link.closed)
    if (linkCall === undefined) throw new MeshError('ERR_UNSUPPORTED', 'The call has an unknown operation.')
    return linkCall.op === 'ping' ? this.#components.isAdvancing?.() === true : this.#pair(served, linkCall)
  }

  #charged({ link: { peer } }: ServedLink, number: number, bytes: Uint8Array, sent?: () => void): Outgoing {
    const done = (): void => {
      this.#budget.add(peer, -bytes.length)
      sent?.()
    }
    this.#budget.add(peer, bytes.length)
    return { number, bytes, written: 0, transfer: undefined, done }
  }

  /** Chooses the lane by the size of the reply, which the caller could not know. An outside peer's replies never move. */
  #send(served: ServedLink, reply: Outgoing, call: Call | undefined): void {
    const { length } = reply.bytes
    const { link, partner } = served
    const isLarge = length > SMALL_BYTES || (length > TINY_BYTES && served.hasBacklog)
    if (link.lane === 'bulk') (partner && length <= TINY_BYTES && served.hasBacklog ? partner : served).write(reply)
    else if (isLarge && call !== undefined && !this.#components.protocol.outside.includes(call.op))
      this.#move(served, reply)
    else served.write(reply)
  }

  #move(served: ServedLink, reply: Outgoing): void {
    const { clock, limits } = this.#components
    const { partner } = served
    const moved = (served.ticket ??= ++this.#tickets)
    this.#byTicket.set(moved, served)
    if (partner === undefined) {
      if (served.parked.push(reply) === 1) served.parkedAt = clock.monotonic()
      served.pairTimer ??= clock.after(limits.readTimeout, () => this.#awaitPartner(served))
    }
    served.write(this.#charged(served, reply.number, encodeReply({ moved })))
    partner?.write(reply)
  }

  /** The `pair` call may follow a large call on its link. */
  #awaitPartner(served: ServedLink): void {
    const { clock, limits } = this.#components
    if (this.#links.values().some(({ link, arriving }) => link.peer === served.link.peer && arriving !== undefined))
      served.pairTimer = clock.after(limits.readTimeout, () => this.#awaitPartner(served))
    else served.link.abort(new MeshError('ERR_TIMEOUT', 'The caller has opened no link for its large replies.'))
  }

  #pair(bulk: ServedLink, { ticket }: Extract<LinkCall, { op: 'pair' }>): void {
    const normal = this.#byTicket.get(ticket)
    if (normal?.link.peer !== bulk.link.peer || bulk.link.lane !== 'bulk') return
    for (const { partner } of [normal, bulk]) if (partner !== undefined) partner.partner = undefined
    normal.partner = bulk
    bulk.partner = normal
    normal.pairTimer?.cancel()
    normal.pairTimer = undefined
    for (const reply of normal.parked.splice(0)) bulk.write(reply)
  }

  #isTooLarge(size: number): boolean {
    return size > this.#components.limits.messageBytes + SLACK_BYTES
  }

  #refusal(peer: string, size: number): Reply {
    if (this.#isTooLarge(size)) {
      const message = `The call has ${size} bytes, more than the leader's limits.messageBytes.`
      return { error: toRemoteShape(new MeshError('ERR_MESSAGE_TOO_LARGE', message)) }
    }
    const message = `The leader of the ${this.#components.protocol.subject} has too many open calls.`
    return { error: toRemoteShape(new MeshError('ERR_OVERLOADED', message)), crowded: this.#budget.isCrowded(peer) }
  }

  closed(link: Link): void {
    const served = this.#links.get(link)
    if (served === undefined) return
    this.#links.delete(link)
    this.#byTicket.delete(served.ticket!)
    if (served.partner !== undefined) served.partner.partner = undefined
    served.pairTimer?.cancel()
    for (const reply of served.parked.splice(0)) reply.done!()
    served.close()
    if (served.arriving === undefined) return
    this.#release(link.peer, served.arriving)
    this.#budget.close(link.peer)
  }

  busy(link: Link): boolean {
    return (this.#links.get(link)?.open ?? 0) > 0
  }
}
