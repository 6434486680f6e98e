/** Encodes and decodes the batches of jobs that clients submit. */

import { ByteReader, type ByteWriter } from '../envelope/bytes/bytes.ts'
import { parse } from '../envelope/control/fields.ts'
import { AttributeCache } from '../envelope/header/attribute-cache.ts'
import { type AttributeSet, checkReceived, MAX_SET_BYTES } from '../envelope/header/attributes.ts'
import { definitionOf } from '../envelope/header/header-encoder.ts'
import { MAX_ID_BYTES } from '../envelope/header/header-layout.ts'
import type { Extra } from '../envelope/header/outgoing.ts'
import { isGeneratedId } from '../envelope/message/id.ts'
import { pack } from '../envelope/messagepack/messagepack.ts'
import { malformed, readMap } from '../paged-groups/fields.ts'
import { EACH_TENANT, MAX_ITEMS, MAX_TENANT_BYTES } from './constants.ts'
import { readCode, readDataOf, writeValue } from './fields.ts'
import { TERMS, type Terms } from './limits.ts'
import type { Batch, Parent, Submission } from './messages.ts'

const Flag = { delay: 1, at: 2, ttl: 4, key: 8, extra: 16, note: 32, parent: 64, tenant: 128, terms: 256 } as const
const ALL_FLAGS = 511
/** The latest time, and the longest delay or ttl, in ms. */
const MAX_TIME = 2 ** 48
const MAX_DURATION = 2 ** 41

const attributeSets = new AttributeCache()

export function writeBatch(out: ByteWriter, attributes: AttributeSet, jobs: readonly Submission[]): void {
  out.bytes(definitionOf(attributes)).number(jobs.length)
  for (const job of jobs) {
    const { id, time, delay, at, ttl, key, extra, note, parent, terms } = job
    const timing = (delay > 0 ? Flag.delay : 0) | (at > 0 ? Flag.at : 0) | (ttl === undefined ? 0 : Flag.ttl)
    const more = (extra === undefined ? 0 : Flag.extra) | (note === undefined ? 0 : Flag.note) | flagOf(terms)
    out.number(timing | (key === undefined ? 0 : Flag.key) | (parent === undefined ? 0 : Flag.parent) | more)
    out.text(id).number(time)
    if (delay > 0) out.number(delay)
    if (at > 0) out.number(at)
    if (ttl !== undefined) out.number(ttl)
    if (key !== undefined) out.text(key)
    if (extra !== undefined) out.bytes(pack(extra))
    if (note !== undefined) out.bytes(note)
    if (parent !== undefined) out.text(parent.agent).text(parent.id).number(parent.sequence).number(parent.attempt)
    if (more & Flag.tenant) out.text(terms!.tenant!)
    if (more & Flag.terms) out.bytes(pack(TERMS.encode(terms!)))
    writeValue(out, job)
  }
}

/** Most terms are only a tenant, which is quicker to read without a map. */
function flagOf(terms: Terms | undefined): number {
  if (terms === undefined) return 0
  return (terms.budget ?? terms.onKey ?? terms.maxDelay) === undefined && terms.tenant ? Flag.tenant : Flag.terms
}

/** The bytes of a job that count towards the limits. */
export function sizeOf({ data, note }: Pick<Submission, 'data' | 'note'>): number {
  return data.length + (note?.length ?? 0)
}

/** The data of the jobs are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeBatch(bytes: Uint8Array): Batch {
  const input = new ByteReader(bytes)
  const attributes = attributeSets.decode(input.bytes(MAX_SET_BYTES, 1))
  if (!attributes.routing?.target) throw malformed('a target')
  const jobs: Submission[] = []
  for (let count = input.number(MAX_ITEMS, 1); count > 0; count--) jobs.push(readSubmission(input))
  input.end()
  return { attributes, jobs }
}

function readSubmission(input: ByteReader): Submission {
  const flags = input.number(ALL_FLAGS)
  const id = input.text(MAX_ID_BYTES, 1)
  const time = input.number(MAX_TIME)
  const delay = flags & Flag.delay ? input.number(MAX_DURATION) : 0
  const at = flags & Flag.at ? input.number(MAX_TIME) : 0
  const ttl = flags & Flag.ttl ? input.number(MAX_DURATION) : undefined
  const key = flags & Flag.key ? input.text(MAX_ID_BYTES) : undefined
  const extra = flags & Flag.extra ? extraOf(readMap(input) ?? {}) : undefined
  const note = flags & Flag.note ? input.bytes(input.left) : undefined
  const parent = flags & Flag.parent ? readParent(input) : undefined
  const tenant = flags & Flag.tenant ? { tenant: input.text(MAX_TENANT_BYTES, 1) } : undefined
  if (tenant?.tenant === EACH_TENANT) throw malformed('the name of one tenant')
  const terms: Terms | undefined = flags & Flag.terms ? parse(TERMS, readMap(input), 'terms of a job') : tenant
  if ((terms?.onKey ?? terms?.maxDelay) !== undefined && (key === undefined || parent !== undefined))
    throw malformed('onKey only for a job with a key and without a parent')
  const code = readCode(input)
  const job: { -readonly [Key in keyof Submission]: Submission[Key] } = {
    id,
    time,
    delay,
    at,
    ttl,
    key,
    extra,
    code,
    data: readDataOf(input, code)
  }
  if (terms !== undefined) job.terms = terms
  return (note ?? parent) === undefined ? job : { ...job, ...(note && { note }), ...(parent && { parent }) }
}

function readParent(input: ByteReader): Parent {
  const text = (): string => input.text(MAX_ID_BYTES, 1)
  return { agent: text(), id: text(), sequence: input.number(), attempt: input.number() }
}

/** Keeps only the members that a submitter may set. */
function extraOf({ time, traceparent, tracestate, extensions, serial }: Record<string, unknown>): Extra {
  const trace = (traceparent ?? tracestate) === undefined ? undefined : { traceparent, tracestate }
  checkReceived({ time, trace, extensions })
  return { time, traceparent, tracestate, extensions, ...(isGeneratedId(serial) && { serial }) } as Extra
}
