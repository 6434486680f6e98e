/** Shares the limits of the schedule table among owners and agents. */

import { MAX_SCHEDULE_TABLE_BYTES, MAX_SCHEDULES } from '../../../protocols/replicated-jobs/constants.ts'
import type { ScheduleDefinition } from '../../../protocols/replicated-jobs/messages.ts'
import { fitsShare, Shares } from '../../base/core/flow/fair-share.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import { attributesOf } from './scheduled-job.ts'

const TOTAL = ''

/** The owner and the agent that pay for a schedule. Without rules, a gateway's callers all have its peer ID as owner. */
export function payersOf(definition: ScheduleDefinition): [owner: string, agent: string] {
  const { source, routing } = attributesOf(definition)
  return [isForeign(source) ? `caller ${agentOf(source)}` : `owner ${definition.owner}`, `agent ${routing!.target}`]
}

/**
 * The last twentieth of each limit is a reserve. A schedule may use all of it if both its owner and its agent use little,
 * and half of it if one of them does. So a heavy owner that keeps changing its agent, or its peer ID, still leaves room.
 */
function fitsLimit(max: number, used: Shares, definition: ScheduleDefinition, size: number): boolean {
  const own = payersOf(definition).map((payer) => used.of(payer))
  const fits = (limit: number, use: number): boolean =>
    fitsShare(limit - limit / 20, used.of(TOTAL), use, size, limit / 20)
  return size <= 0 || fits(max, Math.max(...own)) || fits(0.975 * max, Math.min(...own))
}

/** The leader's account of the table. It includes uncommitted changes, so a burst of declarations cannot pass it. */
export class ScheduleBudget {
  readonly #count = new Shares()
  readonly #bytes = new Shares()

  add(definition: ScheduleDefinition | undefined, sign: 1 | -1 = 1): void {
    for (const payer of definition ? [TOTAL, ...payersOf(definition)] : []) {
      this.#count.add(payer, sign)
      this.#bytes.add(payer, sign * definition!.job.length)
    }
  }

  /** A replacement that is no larger always fits. */
  fits(definition: ScheduleDefinition, before: ScheduleDefinition | undefined): boolean {
    if (before === undefined && !fitsLimit(MAX_SCHEDULES, this.#count, definition, 1)) return false
    const growth = definition.job.length - (before?.job.length ?? 0)
    return fitsLimit(MAX_SCHEDULE_TABLE_BYTES, this.#bytes, definition, growth)
  }
}
