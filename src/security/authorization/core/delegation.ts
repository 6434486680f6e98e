import type { Delegation, Grant, Holder } from '../../../../protocols/delegation/messages.ts'
import { matches } from './pattern.ts'
import type { Policy } from './policy.ts'
import type { Principal } from './types.ts'

/** Something that is wanted under a delegation. */
export interface RequestedAccess {
  readonly action: Grant['action']
  readonly holder: Holder
  readonly to: string
  readonly type: string | undefined
}

/**
 * Why a delegation does not allow what is wanted, provided that it was signed as it has to be; undefined where it does. No holder
 * can give on more than he has: each grant in the chain has to allow it. `principal` says what more is known of a host.
 */
export function denialReason(
  policy: Policy,
  { from, grants }: Delegation,
  { action, holder, to, type }: RequestedAccess,
  now: number,
  principal: (holder: Holder) => Principal
): string | undefined {
  const last = grants.at(-1)!
  if (last.peer !== holder.peer || last.agent !== holder.agent) return 'it was given to another'
  if (grants.some(({ until }) => until <= now)) return 'its time is over'
  const allows = (grant: Grant): boolean =>
    grant.action === action &&
    matches(grant.to, to) &&
    (grant.type === undefined || (type !== undefined && matches(grant.type, type)))
  if (!grants.every(allows)) return 'it does not go so far'
  if (!policy.decide(action, principal(from), to, type).allowed) return 'who gave it has no such right'
  const denied = grants.some((one) => policy.decide(action, principal(one), to, type).rule?.effect === 'deny')
  return denied ? 'a rule denies it to who had it' : undefined
}
