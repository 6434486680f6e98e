/** The send options of a replicated job. */

import type { Delivery } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Parent } from '../../../protocols/replicated-jobs/messages.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { PROVIDER_RETRY_BASE } from '../../base/core/retry.ts'
import type { SendOptions } from '../types.ts'

const MAX_RETRY_DELAY_MS = 300_000

const SUBMITTER_ONLY = 'The control plane stores the job and sends it on, so it cannot be protected from end to end.'

/**
 * Returns the options of the equivalent durable message, with the defaults of replicated jobs. `implied` is the
 * delivery of the message's type. Throws `ERR_UNSUPPORTED` for an option that a replicated job cannot honour.
 */
export function replicatedOptions(options: SendOptions, implied: Delivery): SendOptions {
  const { guarantee, ordering, delivery = implied === 'at-most-once' ? 'at-least-once' : implied } = options
  for (const key of ['sign', 'authenticate', 'encrypt'] as const)
    if (options[key]) throw unsupportedForJobs(key, SUBMITTER_ONLY)
  if (options.delegation !== undefined)
    throw unsupportedForJobs('delegation', 'A job may run long after a delegation has expired.')
  if (ordering === 'causal' || ordering === 'total' || options.group !== undefined)
    throw unsupportedForJobs(
      options.group === undefined ? 'ordering' : 'group',
      'Give jobs the same "key" to run them in order.'
    )
  if ((options.acknowledgmentRequired ?? guarantee?.acknowledgmentRequired) === false)
    throw unsupportedForJobs('acknowledgmentRequired', 'A job is kept until a worker has finished it.')
  const longest = options.maxRetryDelay ?? guarantee?.maxRetryDelay
  const first = options.retryDelay ?? guarantee?.retryDelay
  const retryDelay = first ?? Math.min(PROVIDER_RETRY_BASE, Number(longest) >= 0 ? longest! : Infinity)
  const maxRetryDelay = longest ?? Math.max(MAX_RETRY_DELAY_MS, retryDelay)
  return { ...options, durable: true, ordering: ordering ?? 'none', delivery, retryDelay, maxRetryDelay }
}

/** Throws `ERR_CONFIG`. */
export function checkRerun({ rerun, durable, delay, at }: SendOptions): void {
  if (typeof rerun !== 'boolean') throw invalidOption('rerun', 'true or false')
  if (rerun && durable !== 'replicated') throw invalidOption('rerun', "omitted unless durable is 'replicated'")
  if (rerun && (delay ?? at) !== undefined)
    throw invalidOption(
      'rerun',
      'omitted when delay or at is given, because a job that runs again keeps its first due time'
    )
}

export function unsupportedForJobs(key: string, reason: string): MeshError {
  return new MeshError('ERR_UNSUPPORTED', `A replicated job cannot have the option "${key}". ${reason}`, {
    details: { key }
  })
}

/** An internal send option. Its bytes are stored with a replicated job, and make that job one turn of a task. */
export const TURN_NOTE = Symbol('turn note')

/** An internal send option, which makes a replicated job a child. */
export const PARENT = Symbol('parent')

/** An internal send option. A duplicate runs again if it failed at this time of the leader's clock, or earlier. */
export const RERUN_FAILED_BY = Symbol('rerun failed by')

export interface TurnOptions extends SendOptions {
  [RERUN_FAILED_BY]?: number | undefined
  [TURN_NOTE]?: Uint8Array
  [PARENT]?: Parent | undefined
}
