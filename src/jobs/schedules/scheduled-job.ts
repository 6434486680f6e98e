/** The job that a schedule stores: a batch of one, whose id and time each tick fills in. */

import { isDeepStrictEqual } from 'node:util'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { decodeBatch, writeBatch } from '../../../protocols/replicated-jobs/batch-codec.ts'
import { MAX_SCHEDULE_BYTES } from '../../../protocols/replicated-jobs/constants.ts'
import type { ScheduleDefinition, Submission } from '../../../protocols/replicated-jobs/messages.ts'
import { isEqualValue } from '../values.ts'

export interface ScheduledJob extends Pick<Submission, 'ttl' | 'key' | 'terms' | 'code' | 'data'> {
  readonly attributes: AttributeSet
}

export function encodeScheduledJob(job: ScheduledJob, id = '-', time = 0): Uint8Array {
  const { attributes, ttl, key, terms, code, data } = job
  const out = new ByteWriter(data.length + 512)
  writeBatch(out, attributes, [{ id, time, delay: 0, at: 0, ttl, key, extra: undefined, terms, code, data }])
  return out.view()
}

/** Throws `ERR_MALFORMED`. */
export function decodeScheduledJob(bytes: Uint8Array): ScheduledJob {
  const { attributes, jobs } = decodeBatch(bytes)
  const { ttl, key, terms, code, data } = jobs[0]!
  // A tick cancels no job.
  return { attributes, ttl, key, terms: terms && { tenant: terms.tenant, budget: terms.budget }, code, data }
}

const decoded = new WeakMap<ScheduleDefinition, AttributeSet>()

/** The result is cached, because the leader goes through all schedules. */
export function attributesOf(definition: ScheduleDefinition): AttributeSet {
  if (!decoded.has(definition)) decoded.set(definition, decodeBatch(definition.job).attributes)
  return decoded.get(definition)!
}

export function checkScheduleSize(name: string, { length }: Uint8Array): void {
  if (length <= MAX_SCHEDULE_BYTES) return
  const summary = `The job of schedule "${name}" has ${length} bytes, more than ${MAX_SCHEDULE_BYTES}.`
  throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} Store its data elsewhere, and pass a reference.`)
}

/** Ignores which process declared the job. */
export function isSameJob(a: ScheduledJob, b: ScheduledJob): boolean {
  const shared = ({ attributes: { type, guarantee, routing }, ttl, key, terms }: ScheduledJob): unknown[] => [
    type,
    { ...guarantee },
    { ...routing },
    ttl,
    key,
    terms?.tenant,
    terms?.budget
  ]
  return isDeepStrictEqual(shared(a), shared(b)) && isEqualValue(a, b)
}
