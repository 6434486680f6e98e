/** Passes the records of stored copies to neighbours whose views are crowded. */

import { NEED_KEY } from '../../protocols/directory/constants.ts'
import { MeshError } from '../../protocols/errors.ts'
import { encodeGossip } from '../../protocols/gossip/codec.ts'
import { GOSSIP, MAX_ABSENT_COPIES } from '../../protocols/gossip/constants.ts'
import { sleep } from '../base/deadline.ts'
import type { Timer } from '../base/ports.ts'
import { whenNeeded } from '../directory/activation.ts'
import type { Link } from '../links/types.ts'
import type { HolderRecord } from '../membership/stored-copies.ts'
import type { GossipComponents } from './types.ts'

type Components = Pick<GossipComponents, 'membership' | 'copies' | 'links' | 'clock' | 'neighbours'>

/** What one neighbour has been sent. `since` is in monotonic ms. */
interface Recipient {
  readonly since: number
  readonly sent: WeakSet<object>
  link?: Link
}

const ROUND_MS = 1_000
const OPENING_MS = 1_000
const POLL_MS = 10

/**
 * A crowded view may lack both the holder of a copy and the members that announce its absence. Each record therefore
 * crosses every connection of the overlay that leads to such a node, once. All nodes then remember it, as with whole views.
 */
export class AbsenceRelay {
  readonly #c: Components
  #recipients = new Map<string, Recipient>()
  #timer: Timer | undefined
  #isStopped = false

  constructor(components: Components) {
    this.#c = components
    whenNeeded(components.membership, (isNeeded) => {
      this.#timer?.cancel()
      this.#timer = undefined
      if (isNeeded && !this.#isStopped) this.#schedule()
    })
  }

  receive(records: readonly HolderRecord[]): void {
    for (const [item, holder] of records) this.#c.copies.adopt(item, holder)
    this.#round()
  }

  /** A script may store a copy and stop before the next round. The stop would discard the frames of a link that is still opening. */
  async stop(): Promise<void> {
    if (this.#timer !== undefined) this.#round()
    this.#isStopped = true
    this.#timer?.cancel()
    const isOpening = ({ link }: Recipient): boolean => link?.closed === false && link.remote === undefined
    for (let waited = 0; waited < OPENING_MS && this.#recipients.values().some(isOpening); waited += POLL_MS)
      await sleep(this.#c.clock, POLL_MS)
  }

  #schedule(): void {
    const { clock } = this.#c
    this.#timer = clock.after(clock.align?.(ROUND_MS) ?? ROUND_MS, () => {
      this.#schedule()
      this.#round()
    })
  }

  #round(): void {
    const { membership, neighbours, copies } = this.#c
    const crowded = neighbours().filter((peer) => membership.member(peer)?.entries.has(NEED_KEY) ?? true)
    const relayed = crowded.length > 0 ? [...copies.relayed()] : []
    this.#recipients = new Map(crowded.map((peer) => [peer, this.#update(peer, relayed)]))
  }

  #update(peer: string, relayed: readonly HolderRecord[]): Recipient {
    const { membership, links, clock } = this.#c
    const known = this.#recipients.get(peer)
    // Frames may have been lost with an earlier connection, or the peer may have restarted.
    const isCurrent = known !== undefined && clock.monotonic() - known.since <= membership.connectedFor(peer)
    const recipient: Recipient = isCurrent ? known : { since: clock.monotonic(), sent: new WeakSet() }
    const news = relayed.filter(([, holder]) => !recipient.sent.has(holder))
    try {
      while (news.length > 0) {
        const records = news.splice(-MAX_ABSENT_COPIES)
        const { kind, body } = encodeGossip({ kind: 'absent-copies', records })
        recipient.link = links.to(peer, GOSSIP, 'bulk')
        const hasRoom = recipient.link.send(kind, body, true)
        for (const [, holder] of records) recipient.sent.add(holder)
        if (!hasRoom) break
      }
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
    }
    return recipient
  }
}
