/** Holds the losses of at-least-once queue groups until a member can be told. */

import { MAX_MISSED_TOPICS } from '../../../protocols/publish-subscribe/constants.ts'
import type { Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { QueueMember } from './core/member-pools.ts'

/** Returns false if the peer cannot read the notice, or if no member on this node takes it. */
type SendMissed = (peer: string, notice: Missed) => boolean
export type MembersOf = (queue: string, topic: string) => QueueMember[]

interface Loss extends Pick<Missed, 'queue' | 'publisher' | 'reason'> {
  messages: number
  readonly topics: Set<string>
  /** The peer that has passed it on, because its own members could not take it. */
  from?: string | undefined
  /** Set when the notice is queued again. That happens once, because a member may close in reaction to the gap. */
  isRepeat?: boolean
  /** Monotonic ms of the latest loss. */
  at: number
}

/** A group that gains a member later than this counts as a new group. */
const EXPIRY_MS = 24 * 3_600_000
/** A member that leaves this soon after it was sent a notice may not have got it. */
const TRANSIT_MS = 2_000

/** Each loss is reported to one member. A stopping node passes the remaining ones to a peer. */
export class QueueLosses {
  readonly #self: string
  readonly #members: MembersOf
  readonly #send: SendMissed
  readonly #losses = new BoundedMap<string, Loss>(MAX_TRACKED_PEERS)
  /** The notices that have recently gone to members on other nodes. */
  #sent: { readonly notice: Missed; readonly peer: string; readonly at: number }[] = []
  #turn = 0

  constructor(self: string, members: MembersOf, send: SendMissed) {
    this.#self = self
    this.#members = members
    this.#send = send
  }

  add({ queue, publisher, reason, messages, topics }: Missed, now: number, from?: string): Loss {
    const key = `${reason} ${publisher} ${queue}`
    const loss: Loss = this.#losses.get(key) ?? { queue, publisher, reason, messages: 0, topics: new Set(), at: now }
    this.#losses.set(key, loss)
    loss.messages = Math.min(loss.messages + messages, Number.MAX_SAFE_INTEGER)
    loss.at = now
    loss.from = from
    loss.isRepeat = false
    for (const topic of topics) if (loss.topics.size < MAX_MISSED_TOPICS) loss.topics.add(topic)
    return loss
  }

  /** Reports the losses that have a member. The others go to the first of the `heirs` that takes them. */
  flush(now: number, heirs: readonly string[] = []): void {
    this.#sent = this.#sent.filter(({ notice, peer, at }) => {
      if (now - at >= TRANSIT_MS) return false
      if (this.#peersFor(notice).includes(peer)) return true
      this.add(notice, now).isRepeat = true
      return false
    })
    for (const [key, loss] of this.#losses) {
      const { queue, publisher, reason, messages } = loss
      const notice = { queue, publisher, reason, messages, topics: [...loss.topics] }
      const peers = this.#peersFor(notice)
      const others = peers.filter((peer) => peer !== loss.from)
      // The members on a stopping node pass a notice on. Taking turns keeps it from circling among such nodes.
      others.push(...others.splice(0, this.#turn++ % others.length))
      const candidates = new Set([...peers.filter((peer) => peer === this.#self), ...others, ...heirs])
      const isExpired = now - loss.at > EXPIRY_MS
      const peer = isExpired ? undefined : candidates.values().find((one) => this.#send(one, notice))
      if (isExpired || peer !== undefined) this.#losses.delete(key)
      if (peer !== undefined && peer !== this.#self && !loss.isRepeat) this.#sent.push({ notice, peer, at: now })
    }
  }

  #peersFor({ queue, topics }: Missed): string[] {
    const members = topics.flatMap((topic) => this.#members(queue, topic))
    return members.filter(({ delivery }) => delivery === 'at-least-once').map(({ peer }) => peer)
  }
}
