/** Extracts the send options that apply to a single message and are not part of its template. */

import type { Clock } from '../../base/ports.ts'
import type { SendOverrides } from '../../delivery/sender/sends/send-policy.ts'
import { checkMessage } from '../../messaging/options/options.ts'
import {
  checkRerun,
  PARENT,
  RERUN_FAILED_BY,
  TURN_NOTE,
  type TurnOptions
} from '../../messaging/options/replicated-options.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { hasTerms, termsOf } from '../../messaging/options/terms.ts'
import { parentOf } from '../../messaging/trace-context.ts'
import type { SendOptions } from '../../messaging/types.ts'

/** Returns undefined if there are none, which is the common fast path. */
export function overridesOf(clock: Clock, template: Template, options: TurnOptions): SendOverrides | undefined {
  const parent = parentOf(options.trace)
  const { id, key, ttl, timeout, signal, time, extensions, rerun } = options
  const pinned = template.peer !== undefined || template.instance !== undefined
  const urgent = template.lane === 'control' && template.ordering === 'none'
  if (
    parent === undefined &&
    id === undefined &&
    key === undefined &&
    ttl === undefined &&
    timeout === undefined &&
    signal === undefined &&
    time === undefined &&
    extensions === undefined &&
    rerun === undefined &&
    !hasTerms(options) &&
    !pinned &&
    !urgent
  ) {
    return undefined
  }
  checkMessage(options)
  if (rerun !== undefined) checkRerun(options)
  const deadline = ttl === undefined ? undefined : clock.now() + ttl
  const plain = key === undefined && deadline === undefined && extensions === undefined
  const extra = plain ? undefined : { key, deadline, extensions }
  const { peer, instance } = template
  const constraints = key === undefined && !pinned && !urgent ? undefined : { key, peer, instance, urgent }
  const overrides = { id, time, parent, extra, key, constraints, ttl, timeout, signal, stamped: undefined }
  const note = template.replicated ? options[TURN_NOTE] : undefined
  const parentJob = template.replicated ? options[PARENT] : undefined
  const rerunFailedBy = template.replicated ? options[RERUN_FAILED_BY] : undefined
  const terms = termsOf(options, template.replicated === true)
  if ((note ?? parentJob ?? rerunFailedBy ?? terms) === undefined && !rerun) return overrides
  return { ...overrides, terms, note, rerun, rerunFailedBy, parentJob }
}

/**
 * In total order, messages without a key share the key `''` and so go to one instance. `sequence` is the sequence number
 * of a `to: 'all'` send.
 */
export function orderedOverrides(
  clock: Clock,
  template: Template,
  options: SendOptions,
  sequence: number | undefined
): SendOverrides | undefined {
  const overrides = overridesOf(clock, template, options.key === undefined ? { ...options, key: '' } : options)!
  if (sequence === undefined) return overrides
  return { ...overrides, extra: { ...overrides.extra, sequence, series: 'all' } }
}
