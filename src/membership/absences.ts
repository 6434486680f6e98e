import type { Reconnections } from '../links/resumption/reconnections.ts'
import type { Membership } from './types.ts'

/** Tells the links which members may return. Call it first, so that other listeners of the view see the result. */
export function reportAbsences(membership: Membership, reconnections: Reconnections): void {
  reconnections.standingOf = (peer) => {
    const member = membership.member(peer)
    return member?.isLongGone ? { state: 'left', record: member.record } : member
  }
  membership.subscribe((event) => {
    const { record } = event.member
    if (event.kind === 'member-up') reconnections.memberUp(record)
    if (event.kind !== 'member-down') return
    if (event.reason === 'left') reconnections.gone(record.peer, 'left')
    else if (event.reason === 'replaced') reconnections.gone(record.peer, 'restarted')
    else reconnections.memberMissing(record, event.reason === 'dead')
  })
}
