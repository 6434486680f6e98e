/** Validates the arguments of `jobs.schedule()`, and builds its call. */

import { MAX_SCHEDULE_NAME_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import { type Call, OVERLAPS } from '../../../protocols/replicated-jobs/messages.ts'
import { invalidOption, optionError } from '../../base/core/option-errors.ts'
import { checkObject } from '../../consensus/options.ts'
import { checkMessage, checkWaitKeys } from '../../messaging/options/options.ts'
import type { Templates } from '../../messaging/options/templates.ts'
import { termsOf } from '../../messaging/options/terms.ts'
import { checkText } from '../client/filter.ts'
import type { ScheduledJobOptions, ScheduleOptions } from '../types.ts'
import { encodeValue } from '../values.ts'
import { checkScheduleSize, encodeScheduledJob } from './scheduled-job.ts'
import { Ticks } from './ticks.ts'

const JOB_OPTIONS: readonly (keyof ScheduledJobOptions)[] = [
  ...(['type', 'key', 'priority', 'ttl', 'delivery', 'tenant', 'budget'] as const),
  ...(['maxRetries', 'retryStrategy', 'retryDelay', 'maxRetryDelay', 'retryFor'] as const)
]

/** Throws `ERR_CONFIG`, `ERR_MESSAGE_TOO_LARGE`, or `ERR_UNTRUSTED` if `security.policy` covers the job. */
export function declarationOf(
  name: string,
  options: ScheduleOptions,
  templates: Templates,
  messageBytes: number
): { call: Call; body: Uint8Array } {
  checkScheduleName(name)
  checkObject(options)
  checkWaitKeys(options, 'cron', 'timezone', 'agent', 'data', 'overlap', ...JOB_OPTIONS)
  checkMessage(options)
  const { cron, timezone = 'UTC', overlap = 'skip', agent, data, key, ttl, ...rest } = options
  const { signal: _, timeout: __, tenant, budget, ...shared } = rest
  const terms = termsOf({ tenant, budget }, true)
  new Ticks(cron, timezone)
  if (!OVERLAPS.includes(overlap)) throw invalidOption('overlap', `one of ${OVERLAPS.join(', ')}`)
  if (typeof agent !== 'string' || agent === '')
    throw invalidOption('agent', 'the name of the agent that runs the jobs')
  const { attributes } = templates.for(agent, { ...shared, durable: 'replicated' })
  const value = encodeValue(data, 'data of the schedule', messageBytes)
  const body = encodeScheduledJob({
    attributes,
    key,
    terms,
    ttl: ttl === undefined ? undefined : Math.ceil(ttl),
    ...value
  })
  checkScheduleSize(name, body)
  return { call: { op: 'schedule', name, cron: cron.trim().split(/\s+/).join(' '), timezone, overlap }, body }
}

export function checkScheduleName(name: unknown): void {
  checkText('name', name, MAX_SCHEDULE_NAME_BYTES)
}

/** The first tick after `time`. An expression without one is a mistake, such as 30 February. */
export function firstTick(cron: string, timezone: string, time: number): number {
  const tick = new Ticks(cron, timezone).after(time)
  if (tick === undefined) throw optionError('cron', `"${cron}" matches no date. Check its day and month.`)
  return tick
}
