/** Shares the limits of the schedule table among owners and agents. */

import { MAX_SCHEDULE_TABLE_BYTES, MAX_SCHEDULES } from '../../../protocols/replicated-jobs/constants.ts'
import type { ScheduleDefinition } from '../../../protocols/replicated-jobs/messages.ts'
import { fitsShare, Shares } from '../../base/core/fair-share.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import { attributesOf } from './scheduled-job.ts'

const TOTAL = ''

/** The owner and the agent that pay for a schedule. Without rules, a gateway's callers all have its peer ID as owner. */
export function payersOf(definition: ScheduleDefinition): [owner: string, agent: string] {
  const { source, routing } = attributesOf(definition)
  return [isForeign(source) ? `caller ${agentOf(source)}` : `owner ${definition.owner}`, `agent ${routing!.target}`]
}

/**
 * One limit of the table, of which the last twentieth is a reserve. A schedule may use all of the reserve if both its
 * owner and its agent use little, and half of it if one of them does. So a heavy owner that keeps changing its agent,
 * or its peer ID, still leaves room.
 */
class Quota {
  readonly #used = new Shares()
  readonly #limit: number

  constructor(limit: number) {
    this.#limit = limit
  }

  add(payers: readonly string[], size: number): void {
    for (const payer of [TOTAL, ...payers]) this.#used.add(payer, size)
  }

  fits(payers: readonly string[], size: number): boolean {
    const own = payers.map((payer) => this.#used.of(payer))
    // `fitsShare` adds its reserve to a limit, so it gets only the table's last quarter.
    const fits = (limit: number, used: number): boolean =>
      fitsShare(limit / 5, this.#used.of(TOTAL) - 0.75 * limit, used, size)
    return size <= 0 || fits(this.#limit, Math.max(...own)) || fits(0.975 * this.#limit, Math.min(...own))
  }
}

/** The leader's account of the table. It includes uncommitted changes, so a burst of declarations cannot pass it. */
export class ScheduleBudget {
  readonly #count = new Quota(MAX_SCHEDULES)
  readonly #bytes = new Quota(MAX_SCHEDULE_TABLE_BYTES)

  add(definition: ScheduleDefinition | undefined, sign: 1 | -1 = 1): void {
    if (definition === undefined) return
    this.#count.add(payersOf(definition), sign)
    this.#bytes.add(payersOf(definition), sign * definition.job.length)
  }

  /** A replacement that is no larger always fits. */
  fits(definition: ScheduleDefinition, before: ScheduleDefinition | undefined): boolean {
    const payers = payersOf(definition)
    const growth = definition.job.length - (before?.job.length ?? 0)
    return this.#count.fits(payers, before === undefined ? 1 : 0) && this.#bytes.fits(payers, growth)
  }
}
