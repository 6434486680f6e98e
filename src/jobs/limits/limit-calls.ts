/** The leader's side of the calls that set, remove and list limits, and that lift holds. */

import { MeshError } from '../../../protocols/errors.ts'
import { LimitResult, MAX_LIMITS } from '../../../protocols/replicated-jobs/constants.ts'
import type { CallOf } from '../../../protocols/replicated-jobs/messages.ts'
import { CONTROL_PLANE } from '../../base/core/control-plane.ts'
import { selectorOf } from '../core/limit-table.ts'
import { awaitRecalls } from '../leader/pause-calls.ts'
import type { Serving } from '../leader/queries.ts'
import type { JobLimit } from '../types.ts'
import { checkHoldSelector, checkSelector, checkSettings } from './declaration.ts'
import { describeLimits, keyOf, listedLimits } from './limit-use.ts'

const PAGE_LIMITS = 200

/** `after` continues the list, and is undefined at its end. */
export interface LimitsReply {
  readonly limits: readonly JobLimit[]
  readonly after: string | undefined
}

/** Resolves with whether the call has changed anything. */
export async function setLimit(parts: Serving, peer: string, call: CallOf<'limit'>): Promise<boolean> {
  const { access, proposer, scheduler, dispatcher, feeder, emit } = parts
  const selector = checkSelector(selectorOf(call))
  const settings = call.settings && checkSettings(selector, call.settings)
  const owner = access.pauser(peer, call, selector.agent ?? CONTROL_PLANE, 'A limit')
  const index = proposer.add({ kind: 'limit', limit: { ...selector, settings, owner } })
  const result = (await proposer.committed).results[index]
  if (result === LimitResult.full)
    throw new MeshError(
      'ERR_LIMIT',
      `The control plane keeps about ${MAX_LIMITS} limits. Use the tenant '*', or remove some.`
    )
  if (result === LimitResult.unchanged) return false
  scheduler.reset()
  dispatcher.gate.review()
  feeder.review()
  emit({ kind: 'job-limit-changed', limit: selector, isRemoved: settings === undefined, by: owner })
  await awaitRecalls(parts, () => dispatcher.gate.recalled())
  return true
}

/** Resolves with whether the call has ended a hold. */
export async function liftHolds(parts: Serving, peer: string, call: CallOf<'lift'>): Promise<boolean> {
  const { clock, state, access, proposer, confirm, emit } = parts
  const selector = checkHoldSelector(selectorOf(call))
  const by = access.pauser(peer, call, selector.agent ?? CONTROL_PLANE, 'A hold')
  if (state.table.limits.holds.active(clock.now()).length === 0) return confirm().then(() => false)
  const withShared = !access.hasRules || access.mayPause(peer, call, CONTROL_PLANE)
  const index = proposer.add({ kind: 'lift', selector: { ...selector, withShared } })
  const isLifted = (await proposer.committed).results[index] === 1
  if (isLifted) emit({ kind: 'job-holds-lifted', selector, by })
  return isLifted
}

/** Call within `Queries.scan`. */
export function listLimits(parts: Serving, peer: string, call: CallOf<'limits'>): LimitsReply {
  const { state, access } = parts
  const shown = listedLimits(state.table.limits, parts.clock.now())
    .values()
    .filter((limit) => keyOf(limit) > (call.after ?? ''))
    .filter(({ agent = CONTROL_PLANE }) => !access.hasRules || access.mayPause(peer, call, agent))
    .take(PAGE_LIMITS)
    .toArray()
  return { limits: describeLimits(parts, shown), after: shown.length < PAGE_LIMITS ? undefined : keyOf(shown.at(-1)!) }
}
