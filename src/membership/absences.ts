import type { Reconnections } from '../links/resumption/reconnections.ts'
import type { Membership } from './types.ts'

/** Tells the links which members may return. Call it first, so that other listeners of the view see the result. */
export function reportAbsences(membership: Membership, reconnections: Reconnections): void {
  /** The incarnations of the dead members that are awaited. The view reports no restart of a dead member. */
  const awaited = new Map<string, number>()
  reconnections.standingOf = (peer) => membership.member(peer)
  reconnections.subscribe(({ peer }) => awaited.delete(peer))
  membership.subscribe((event) => {
    const { peer, incarnation } = event.member.record
    if (event.kind === 'member-up') {
      if ((awaited.get(peer) ?? incarnation) === incarnation) reconnections.changed(peer)
      else reconnections.gone(peer, 'restarted')
    }
    if (event.kind !== 'member-down' || event.reason === 'evicted') return
    if (event.reason === 'dead') reconnections.lost(peer, true)
    else reconnections.gone(peer, event.reason === 'left' ? 'left' : 'restarted')
    if (reconnections.isReconnecting(peer)) awaited.set(peer, incarnation)
  })
}
