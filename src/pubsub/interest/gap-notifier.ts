/** Sends notices of missed publications to the peers that can read them. */

import { FRAME, GAP_NOTICES_KEY } from '../../../protocols/publish-subscribe/constants.ts'
import { encodeMissed, type Missed } from '../../../protocols/publish-subscribe/missed-codec.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Membership } from '../../membership/types.ts'
import type { PublisherLinks } from '../common/publisher-links.ts'

const MAX_WAITING_PEERS = 256
const MAX_WAITING_NOTICES = 64

/** A log reader can open before its node's membership entries arrive, so its notices wait for them. */
export class GapNotifier {
  readonly #membership: Membership
  readonly #outbound: Pick<PublisherLinks, 'signal'>
  readonly #waiting = new BoundedMap<string, Missed[]>(MAX_WAITING_PEERS)

  constructor(membership: Membership, outbound: Pick<PublisherLinks, 'signal'>) {
    this.#membership = membership
    this.#outbound = outbound
    membership.set(GAP_NOTICES_KEY, true)
    membership.subscribe((event) => {
      const { peer } = event.member.record
      const notices = this.#waiting.get(peer)
      if (notices === undefined) return
      const isSupported = event.kind === 'entry' && event.entry.key === GAP_NOTICES_KEY
      // Reader ids are valid for one incarnation.
      if (isSupported || event.kind === 'member-down') this.#waiting.delete(peer)
      if (isSupported) for (const notice of notices) this.sendMissed(peer, notice)
    })
  }

  /** Returns whether the notice was passed to the link. */
  sendMissed(peer: string, notice: Missed): boolean {
    if (this.#membership.member(peer)?.entries.has(GAP_NOTICES_KEY))
      return this.#outbound.signal(peer, FRAME.missed, encodeMissed(notice))
    if (notice.reader === 0) return false
    this.#waiting.set(peer, [...(this.#waiting.get(peer) ?? []), notice].slice(-MAX_WAITING_NOTICES))
    return false
  }
}
