/** The fast path: new entries go to the live cursors of other nodes in shared batches, with their causal stamps. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { SAME_STAMP } from '../../../protocols/publish-subscribe/batch.ts'
import type { Publication } from '../common/publication.ts'
import { type ReaderLists, reliableReaders } from '../core/explain.ts'
import type { WayContext, WaySender } from '../way.ts'
import type { Cursor } from './core/cursor.ts'
import type { CursorSender } from './cursor-sender.ts'
import type { Cursors } from './cursors.ts'
import { EntriesWriter } from './entries-writer.ts'

/** The open cursors of other nodes that match a topic. */
interface PushRoute {
  readonly topic: string
  readonly bySender: ReadonlyMap<CursorSender, readonly Cursor[]>
  readonly peers: readonly string[]
  /** The subscriptions that `delivery: 'at-least-once'` waits for. */
  readonly subscribers: number
}

const isLive = ({ state }: Cursor): boolean => state === 'live'
const isPacing = ({ state, owner }: Cursor): boolean => state === 'live' && owner.kind === 'live'

/**
 * A publication waits for the link of a live subscription, as an at-most-once one does, so that a burst keeps its causal
 * order. It does not wait for a full queue or a stalled link. Those cursors fall behind, and continue from the log.
 */
export class Push implements WaySender<PushRoute> {
  readonly name = 'push'
  readonly stampPath = DeliveryPath.reliable
  readonly #c: WayContext
  readonly #cursors: Cursors
  readonly #writer = new EntriesWriter<PushRoute>()
  /** The receivers of the open batch, and its first causal sequence number or 0. */
  #senders: readonly CursorSender[] = []
  #causalNumber = 0
  /** The route of the last span, whose links have been asked. */
  #route: PushRoute | undefined
  /** Its cursors that are not live. A change of their state flushes the batch first. */
  #lagging: readonly Cursor[] = []
  /** The version of the causal history after the last stamp of that span. */
  #runVersion: number | undefined

  constructor(context: WayContext, cursors: Cursors) {
    this.#c = context
    this.#cursors = cursors
  }

  targets(topic: string): PushRoute | undefined {
    const cursors = this.#cursors.table.match(topic).filter(({ local, state }) => !local && state !== 'parked')
    if (cursors.length === 0) return undefined
    const bySender = Map.groupBy(cursors, (cursor) => this.#cursors.senderOf(cursor))
    const peers = Array.from(bySender.keys(), ({ peer }) => peer)
    return { topic, bySender, peers, subscribers: cursors.filter(this.#cursors.isCounted).length }
  }

  subscribers(route: PushRoute): number {
    return route.subscribers
  }

  /** The log keeps an absent subscriber's publications, and makes the publisher wait when it is full. */
  absentBacklog({ peers }: PushRoute): 'open' | undefined {
    return peers.some(this.#c.view.isAbsent) ? 'open' : undefined
  }

  confirming(route: PushRoute): readonly string[] {
    return route.peers
  }

  explain({ topic }: PushRoute, { remote }: ReaderLists): void {
    remote.push(...reliableReaders(this.#cursors.subscribedPeers(topic)))
  }

  canTake(route: PushRoute, publication: Publication): boolean {
    return (route === this.#route && this.#writer.fits(publication.size)) || this.awaited(route).length === 0
  }

  awaited({ bySender }: PushRoute): string[] {
    const { outbound } = this.#c
    const peers: string[] = []
    for (const [{ peer, isHeldUp }, cursors] of bySender) {
      if (!cursors.some(isPacing) || !this.#cursors.isReachable(peer)) continue
      if (!outbound.ready([peer]) || isHeldUp) peers.push(peer)
    }
    return peers
  }

  add(route: PushRoute, publication: Publication): void {
    const writer = this.#writer
    if (!writer.fits(publication.size)) this.flush()
    if (route !== this.#route) this.#begin(route, publication)
    this.#runVersion = undefined
    this.#append(route, publication, publication.stamp)
    if (this.#senders.length === 0) return
    this.#causalNumber ||= publication.causalNumber
    if (!writer.fits(0)) this.flush()
  }

  /** Chooses the receivers. A batch goes on while they stay the same. */
  #begin(route: PushRoute, { sequence, size }: Publication): void {
    const senders: CursorSender[] = []
    const blocked: CursorSender[] = []
    for (const [sender, cursors] of route.bySender) {
      if (!cursors.some(isLive)) continue
      // A paced link had room when the publication was admitted, and defers a frame that has filled it since.
      const isAdmitted = cursors.some(isPacing) && !sender.isUnlinked && !this.#c.outbound.ready([sender.peer])
      if ((sender.hasRoom || isAdmitted) && !sender.isRecovering && !sender.isTooLarge(size)) senders.push(sender)
      else blocked.push(sender)
    }
    const isSame = senders.length === this.#senders.length && senders.every((one, i) => one === this.#senders[i])
    if (!isSame) this.flush()
    for (const sender of blocked) {
      for (const cursor of route.bySender.get(sender)!.filter(isLive)) {
        cursor.scanned = sequence - 1
        sender.resume(cursor)
      }
    }
    this.#senders = senders
    this.#route = route
    this.#lagging = [...route.bySender.values()].flatMap((cursors) => cursors.filter((one) => !isLive(one)))
  }

  #append(route: PushRoute, publication: Publication, stamp: Uint8Array | undefined): void {
    const { sequence, topic, rest, head } = publication
    publication.remote += route.subscribers
    if (publication.path === 'local' && route.subscribers > 0) publication.path = 'direct'
    if (this.#senders.length > 0) this.#writer.add(route, sequence, this.#cursors.log.time, topic, rest, head, stamp)
    for (const cursor of this.#lagging) this.#cursors.senderOf(cursor).missed(cursor)
  }

  beginRun(route: PushRoute, _publication: Publication, version: number): void {
    if (route === this.#route) this.#runVersion = version
  }

  /** A run is one causal message, so it stays within one span. */
  extendRun(route: PushRoute, publication: Publication, version: number): boolean {
    const { sequence, topic, size } = publication
    const writer = this.#writer
    if (version !== this.#runVersion || !writer.continues(route, sequence, this.#cursors.log.time, topic)) return false
    if (!writer.fits(size)) return false
    this.#append(route, publication, SAME_STAMP)
    return true
  }

  /** The causal sequence number at which the open batch for the peer begins, or 0. */
  unflushed(peer: string): number {
    return this.#senders.some((sender) => sender.peer === peer) ? this.#causalNumber : 0
  }

  flush(): void {
    const [writer, senders, causalNumber] = [this.#writer, this.#senders, this.#causalNumber]
    this.#route = this.#runVersion = undefined
    this.#causalNumber = 0
    if (writer.spans.length === 0) return
    this.#senders = []
    for (const sender of senders)
      sender.send(writer, ({ bySender }) => bySender.get(sender)!.filter(isLive), causalNumber)
    writer.clear()
  }
}
