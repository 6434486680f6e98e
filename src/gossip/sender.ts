/** Sends gossip messages over links. */

import { MeshError } from '../../protocols/errors.ts'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { FRAME, GOSSIP } from '../../protocols/gossip/constants.ts'
import type { GossipMessage } from '../../protocols/gossip/messages.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import type { Transfer } from '../links/progress.ts'
import type { Link } from '../links/types.ts'
import type { GossipComponents } from './types.ts'

/** Frame kinds that use flow-control credit and stay in order. */
export const COUNTED = new Set<number>([FRAME.packet, FRAME.mapChanges, FRAME.mapCensus, FRAME.absentCopies])

export interface OutgoingGossip {
  readonly to: string
  readonly message: GossipMessage
}

/** A digest whose answer may still be travelling. */
interface Pull {
  readonly link: Link
  readonly transfer: Transfer
  readonly since: number
}

/** In place of a map's ID, which is never empty. */
const RUMOURS = ''
/** A map's answer ends with a census, and is given up after this much time without progress. */
const FETCH_TIMEOUT_MS = 2_000
/** An answer with rumours has no end, and is taken to be empty if it has not begun after this many round trips. */
const ANSWER_ROUND_TRIPS = 2
/** A broadcast that never catches up must not prevent all repairs. */
const MAX_POSTPONED_MS = 60_000
const MAX_TRACKED = 4_096

/**
 * A digest lacks whatever is still travelling to its sender, and would fetch that again. The rumours and each map
 * therefore have one digest outstanding, and comparisons with a peer wait for the broadcast's queue to that peer.
 */
export class GossipSender {
  readonly #c: Pick<GossipComponents, 'links' | 'clock' | 'broadcast'>
  readonly #pulls = new BoundedMap<string, Pull>(MAX_TRACKED)
  /** Since when the broadcast has had a queue for each peer, in monotonic ms. */
  readonly #backloggedSince = new BoundedMap<string, number>(MAX_TRACKED)

  constructor(components: Pick<GossipComponents, 'links' | 'clock' | 'broadcast'>) {
    this.#c = components
  }

  /**
   * Sends in order over one link per peer, using `reply` for the requester. Later messages depend on earlier ones, so
   * after a failure the peer's remaining messages are skipped. The next round starts again. A hand-over pulls from
   * several peers at once.
   */
  sendAll(sendings: readonly OutgoingGossip[], reply?: Link, isHandOver = false): void {
    const { links, clock } = this.#c
    const failed = new Set<string>()
    // A digest overtakes the answer that it accompanies.
    const earlier = sendings.length > 1 ? reply?.progress.mark() : undefined
    for (const { to, message } of sendings) {
      const isDigest = message.kind === 'digest' || message.kind === 'map-digest'
      const subject = 'map' in message ? message.map : RUMOURS
      if (failed.has(to) || this.#isPostponed(to, message) || (isDigest && !isHandOver && this.#isPulling(subject)))
        continue
      try {
        const link = to === reply?.peer ? reply : links.to(to, GOSSIP, 'bulk')
        const { kind, body } = encodeGossip(message)
        link.send(kind, body, COUNTED.has(kind))
        if (isDigest)
          this.#pulls.touch(subject, { link, transfer: earlier ?? link.progress.mark(), since: clock.monotonic() })
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
        failed.add(to)
      }
    }
  }

  /** Notes an incoming message. Returns false if it is a comparison that has to wait for a later round. */
  received(link: Link, message: GossipMessage): boolean {
    if (message.kind === 'map-census' && this.#pulls.get(message.map)?.link === link) this.abandon(message.map)
    return !this.#isPostponed(link.peer, message)
  }

  /** Lets the map's next digest through. */
  abandon(map: string): void {
    this.#pulls.delete(map)
  }

  /** The peer whose answer for the map is outstanding, unless it has made no progress for `timeout` ms. */
  sourceOf(map: string, timeout: number = FETCH_TIMEOUT_MS): string | undefined {
    const pull = this.#pulls.get(map)
    if (pull === undefined || pull.link.closed) return undefined
    const { link, transfer, since } = pull
    return link.progress.timeLeft(transfer, since, timeout) > 0 ? link.peer : undefined
  }

  #isPulling(subject: string): boolean {
    const peer = this.#pulls.get(subject)?.link.peer
    if (peer === undefined) return false
    const timeout = subject === RUMOURS ? ANSWER_ROUND_TRIPS * (this.#c.links.roundTripTo(peer) ?? 0) : FETCH_TIMEOUT_MS
    return this.sourceOf(subject, timeout) !== undefined
  }

  #isPostponed(peer: string, { kind }: GossipMessage): boolean {
    if (kind !== 'compare' && kind !== 'map-compare') return false
    if (!this.#c.broadcast.backlog?.(peer)) {
      this.#backloggedSince.delete(peer)
      return false
    }
    const now = this.#c.clock.monotonic()
    const since = this.#backloggedSince.get(peer) ?? now
    this.#backloggedSince.touch(peer, since)
    return now - since < MAX_POSTPONED_MS
  }
}
