/** The calls of replicated jobs. */

import { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { MAX_ID_BYTES } from '../envelope/header-layout.ts'
import { MAX_PAGES } from '../paged-groups/constants.ts'
import { counts, isCount, isFlag, isText, malformed, optional } from '../paged-groups/fields.ts'
import type { CallProtocol } from '../paged-groups/messages.ts'
import { MAX_ITEMS, MAX_TEXT_BYTES, MAX_WAITS, REPLICATED_JOBS } from './constants.ts'
import { isPortable } from './fields.ts'
import { type Call, JOB_STATES, OVERLAPS, SCAN_STATES, type Wait } from './messages.ts'

const FLAG = optional(isFlag)
const ACTOR = { noAdmin: FLAG }
const CALLERS = { ...ACTOR, callers: optional((names) => Array.isArray(names) && names.every(isText)) }
const isName = (text: unknown): boolean => isText(text) && Buffer.byteLength(text as string) <= MAX_ID_BYTES
const ADDRESS = { ...ACTOR, agent: isText, id: isText }
const LISTED = {
  ...ACTOR,
  agent: optional(isText),
  state: optional((value) => JOB_STATES.some((state) => state === value)),
  before: optional(counts(2, 2))
}

const FIELDS: CallProtocol<Call>['fields'] = {
  submit: {},
  report: {
    epoch: isCount,
    serial: isCount,
    complete: isFlag,
    ephemeral: isFlag,
    blocked: optional((runs) => Array.isArray(runs) && runs.length <= MAX_ITEMS && runs.every(counts(3, 3))),
    stateful: optional(counts(0, MAX_ITEMS)),
    recalls: FLAG,
    portables: optional(
      (runs) => Array.isArray(runs) && runs.length <= MAX_ITEMS && runs.every((run) => run === null || isPortable(run))
    )
  },
  resync: { epoch: isCount },
  pages: { pages: counts(1, MAX_PAGES) },
  get: { ...ADDRESS, data: isFlag, steps: FLAG },
  steps: { ...ADDRESS, attempt: isCount, from: isCount },
  takeover: { ...ADDRESS, key: isText, from: optional(isText) },
  cancel: ADDRESS,
  restart: ADDRESS,
  retry: { ...ADDRESS, finishedAt: optional(isCount) },
  poll: { ...ADDRESS, after: optional(isCount), seen: optional(isText), note: FLAG, pauses: FLAG },
  wait: { group: isCount },
  list: { ...LISTED, turnsOf: optional(isText) },
  scan: {
    ...LISTED,
    action: (value) => Object.keys(SCAN_STATES).some((action) => action === value),
    type: optional(isText),
    errorCode: optional(isText),
    idPrefix: optional(isText),
    parent: optional((names) => Array.isArray(names) && names.length === 2 && names.every(isText)),
    since: optional(isCount),
    until: optional(isCount),
    through: optional(isCount),
    index: optional(isCount),
    dryRun: FLAG,
    discardSteps: FLAG
  },
  counts: ACTOR,
  schedule: {
    ...CALLERS,
    name: isText,
    cron: isText,
    timezone: isText,
    overlap: (value) => OVERLAPS.some((one) => one === value)
  },
  unschedule: { ...ACTOR, name: isText },
  schedules: { ...ACTOR, after: optional(isText) },
  definitions: { ...ACTOR, after: optional(isText) },
  run: { ...ACTOR, name: isText, nonce: isCount },
  pause: { ...CALLERS, agent: isName, type: optional(isName), paused: isFlag },
  pauses: CALLERS
}

export const JOB_CALLS: CallProtocol<Call> = {
  id: REPLICATED_JOBS,
  subject: 'replicated jobs',
  fields: FIELDS,
  outside: ['resync']
}

export function encodeWaits(waits: readonly Wait[]): Uint8Array {
  const out = new ByteWriter(64 * waits.length).number(waits.length)
  for (const { agent, id, after, seen, caller = '' } of waits)
    out.text(agent).text(id).number(after).text(seen).text(caller)
  return out.view()
}

/** Throws `ERR_MALFORMED`. */
export function decodeWaits(body: Uint8Array): Wait[] {
  const input = new ByteReader(body)
  const text = (): string => input.text(MAX_TEXT_BYTES)
  const read = (): Wait => ({
    agent: text(),
    id: text(),
    after: input.number(),
    seen: text(),
    caller: text() || undefined
  })
  const waits = Array.from({ length: input.number(MAX_WAITS) }, read)
  input.end()
  return waits
}

/** Splits the body of a `submit` call into its batches. Throws `ERR_MALFORMED`. */
export function splitBatches(body: Uint8Array, max: number): Uint8Array[] {
  const input = new ByteReader(body)
  const batches: Uint8Array[] = []
  while (!input.done) if (batches.push(input.bytes(input.left, 1)) > max) throw malformed(`at most ${max} batches`)
  return batches
}
