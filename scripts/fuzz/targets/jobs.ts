/** The fuzz targets of replicated jobs. Accepted commands are also applied to a table. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { decodeChecksums, encodeChecksums } from '../../../protocols/paged-groups/checksums.ts'
import {
  decodeCall,
  decodePiece,
  decodeReply,
  encodeCall,
  encodePiece,
  encodeReply
} from '../../../protocols/paged-groups/codec.ts'
import { decodeBatch, writeBatch } from '../../../protocols/replicated-jobs/batch-codec.ts'
import {
  decodeNews,
  decodeWaits,
  encodeNews,
  encodeWaits,
  JOB_CALLS,
  splitBatches
} from '../../../protocols/replicated-jobs/call-codec.ts'
import { decodeCommand, encodeCommand, updateOf } from '../../../protocols/replicated-jobs/command-codec.ts'
import { COMMAND_VERSION, NEVER } from '../../../protocols/replicated-jobs/constants.ts'
import { decodeHistory, decodeTrace, encodeHistory, encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import { type Amounts, type Guess, ON_KEY, type Terms } from '../../../protocols/replicated-jobs/limits.ts'
import {
  type Batch,
  NO_DETAILS,
  type Section,
  type StepDetails,
  UPDATE_KINDS
} from '../../../protocols/replicated-jobs/messages.ts'
import { splitOrigin } from '../../../protocols/replicated-jobs/origin.ts'
import { decodeRuns, encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import { readSchedule, writeSchedule } from '../../../protocols/replicated-jobs/schedule-codec.ts'
import { decodeStep, encodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { readOrFail } from '../../../src/consensus/paged/paged-state.ts'
import { JobTable } from '../../../src/jobs/core/job-table.ts'
import { readLimits, writeLimits } from '../../../src/jobs/replica/limits-snapshot.ts'
import { BLOCK_SLOTS } from '../../../src/jobs/replica/prefix-block.ts'
import { PrefixIndex } from '../../../src/jobs/replica/prefix-index.ts'
import { decodeTable, encodeTable } from '../../../src/jobs/replica/table-snapshot.ts'
import { decodeScheduledJob, encodeScheduledJob } from '../../../src/jobs/schedules/scheduled-job.ts'
import { Ticks } from '../../../src/jobs/schedules/ticks.ts'
import stored from '../../../test/jobs/stored-versions.json' with { type: 'json' }
import { type Target, target } from './target.ts'

const value = { code: 2, data: pack({ n: 1 }) }
const error = { name: 'Error', code: 'E_X', message: 'no', retryable: false, thrown: true }
const trace = encodeTrace(
  { ...error, stack: 'Error: no\n    at work', status: 429, requestId: 'r', cause: error },
  'plan'
)
const history = encodeHistory([
  { attempt: 1, worker: 'w', endedAt: 2, outcome: 'failed', error: decodeTrace(trace), transient: true, step: 'plan' },
  { attempt: 2, worker: 'w', endedAt: 3, outcome: 'undone' }
])
const job = { id: 'a', time: 1, delay: 0, at: 0, ttl: undefined, key: 'k', extra: undefined, ...value }
const extra = { traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`, extensions: { tenant: 'x' } }
const batch: Batch = {
  attributes: { source: 'phoenix://p/front', type: 'work', routing: { target: 'worker' } },
  jobs: [job, { ...job, id: 'b', ttl: 5, extra }, { ...job, id: 'c', delay: 9, note: new Uint8Array([123, 125]) }]
}

function encodeBatch({ attributes, jobs }: Batch): Uint8Array {
  const out = new ByteWriter()
  writeBatch(out, attributes, jobs)
  return out.finish()
}

const limits = {
  backlog: 9,
  backlogBytes: 2 ** 20,
  retention: 9,
  finishedBytes: 2 ** 20,
  ttl: 9,
  progressBytes: 99,
  hasRules: false
}
const address = { agent: 'worker', id: 'a', sequence: 1, attempt: 1, worker: 'w' }
const timing = { cron: '0 2 * * *', timezone: 'UTC', overlap: 'skip' } as const
const definition = { ...timing, owner: 'q', zone: 'eu', job: encodeBatch({ ...batch, jobs: [{ ...job, id: 's' }] }) }
const sections: Section[] = [
  { kind: 'batch', owner: 'p', zone: '', batch: encodeBatch(batch) },
  { kind: 'schedule', name: 's', revision: 0, nextAt: 5, definition },
  { kind: 'batch', owner: 'q', zone: 'eu', batch: definition.job, tick: { name: 's', revision: 1, at: 5, nextAt: 9 } },
  { kind: 'schedule', name: 't', revision: 0, nextAt: 0, definition: undefined },
  { kind: 'worker', agent: 'worker', peer: 'w', present: true },
  { kind: 'reach', flow: 'normal 6 worker work', reach: 4_096 },
  ...UPDATE_KINDS.map((kind) =>
    updateOf({
      kind,
      amount: 0,
      ...address,
      setbacks: { retries: 1, failedOn: ['w'], error, history },
      ...value
    })
  )
]

function snapshotAfter(command: Uint8Array): Uint8Array {
  const table = new JobTable()
  table.apply(decodeCommand(command), 1)
  if (!table.isCurrent) table.upgrade(COMMAND_VERSION, 1)
  return encodeTable({ table, fragments: [Uint8Array.of(1)] })
}

/** A voter must be able to restart from the snapshot of any command that it has applied. */
function checkRestart(command: Uint8Array): void {
  decodeTable(snapshotAfter(command))
}

/** Mutations of a whole snapshot seldom reach its last part, so this reads that part alone, into a table with jobs. */
function readSnapshotEnd(bytes: Uint8Array): JobTable {
  const table = new JobTable()
  table.apply(decodeCommand(tenantless), 1)
  readOrFail(() => readLimits(new ByteReader(bytes), table), 'The snapshot')
  return table
}

/** No job may have been deleted, so that each row is its own position. */
function writeSnapshotEnd(table: JobTable): Uint8Array {
  const out = new ByteWriter()
  writeLimits(
    out,
    table,
    Int32Array.from({ length: table.rows.size }, (_, row) => row)
  )
  return out.finish()
}

function smallPrefixIndex(): PrefixIndex {
  const index = new PrefixIndex(BLOCK_SLOTS)
  index.put(BLOCK_SLOTS, ['order-1', 'order-12', '', 'order-2/payment', 'größe'])
  index.add('newest')
  index.delete(2)
  return index
}

/** An accepted index must also survive a search and a compaction. */
function usePrefixIndex(bytes: Uint8Array): Uint8Array {
  const index = PrefixIndex.decode(bytes)
  const mayMatch = index.search('order')
  for (let sequence = Math.min(5, index.sequence); sequence > 0; sequence--)
    if (mayMatch(sequence)) index.delete(sequence)
  return index.encode()
}

/** An accepted expression must move forward, also across a change of the clocks. */
function checkTicks(bytes: Uint8Array): void {
  const time = Date.UTC(2027, 9, 31, 0, 59, 59)
  const next = new Ticks(Buffer.from(bytes).toString(), 'Europe/Dublin').after(time)
  if (next !== undefined && !(next > time)) throw new Error(`the tick after ${time} is ${next}`)
}

const command = encodeCommand(1, limits, sections)
const evicting = encodeCommand(1, { ...limits, finishedBytes: 0, progressBytes: 9 }, sections)
const step = encodeStep({ key: 'k', name: 'plan', isChild: false, ms: 5, value })
const child = encodeBatch({ ...batch, jobs: [{ ...job, id: 'a/b', parent: address }] })
const family = encodeCommand(1, { ...limits, progressBytes: 9 }, [
  sections[0]!,
  { kind: 'batch', owner: 'w', zone: '', batch: child },
  { kind: 'pause', agent: 'worker', type: 'work', owner: 'p' },
  { kind: 'pause', agent: 'other', type: '', owner: '' },
  { kind: 'step', ...address, position: 0, facts: undefined, code: 1, data: step }
])
const uses: Amounts = [
  ['tokens', 4],
  ['usd', 0.25]
]
const usage = {
  used: [
    ['tokens', 2.5],
    ['images', 1]
  ],
  granted: uses,
  grantedAt: 1,
  holdMs: 50
} as const
const details: Partial<StepDetails>[] = [
  { kind: 'value', seen: 1, byteTypes: 'UB', parts: [{ step: 'plan/ask', value }] },
  { kind: 'error', digest: new Uint8Array(16), isFinal: true, failedAt: 9, failures: 2, dueAt: 99 },
  { kind: 'reference' },
  { kind: 'race', seen: 2, ordinal: 3 },
  { kind: 'retry', retried: [1, 3], wanted: [1] },
  { kind: 'timer', dueAt: NEVER, lateMs: 3 },
  { kind: 'error', usage },
  { kind: 'value', notification: 1, hasUndo: true }
]
const detailed = details.map((each) => encodeStep({ ...decodeStep(step), details: { ...NO_DETAILS, ...each } }))
const childError = { ...error, child: { agent: 'worker', id: 'a/b' } }
const replaying = encodeCommand(1, limits, [
  sections[0]!,
  { kind: 'step', ...address, position: 0, facts: undefined, code: 1, data: detailed[1]! },
  { kind: 'progress', ...address, position: 0, facts: { step: 'plan', repeated: 1 }, ...value },
  { kind: 'failed', ...address, setbacks: { error: childError, unreached: [0] }, ...value },
  {
    kind: 'requeued',
    ttl: 0,
    ...address,
    setbacks: { dueAt: 99, maxRetries: 5, steps: 2, outage: [3, 9, 99], lastOn: 'w', redoneAt: 7 },
    ...value
  }
])
const awaited = { notifications: ['approve'], sleeps: ['nap'], until: NEVER }
const undo = { outcome: 'cancelled', error, skipped: 1, failures: [{ step: 'plan (undo)', error }] } as const
/** Job `a` takes one of two notifications and parks. Job `b` is being undone. */
const waiting = encodeCommand(1, limits, [
  { kind: 'batch', owner: 'p', zone: '', batch: encodeBatch({ ...batch, jobs: [job, { ...job, id: 'b', key: 'l' }] }) },
  { kind: 'notified', ...address, facts: { notification: ['approve', 'click-1', 7] }, ...value },
  { kind: 'notified', ...address, facts: { notification: ['reject', 'click-2', 8] }, ...value },
  { kind: 'step', ...address, position: 0, facts: { takes: 1, shownAttempt: 1 }, code: 1, data: detailed.at(-1)! },
  {
    kind: 'delayed',
    delay: 0,
    ...address,
    setbacks: {
      parked: { ...awaited, seen: 2, expires: false, quota: true, noQuota: true, isRetry: true, instance: 'i' },
      wakes: [1, 1],
      kept: ['w', 1],
      retryAt: 99,
      waits: { ...awaited, seen: 2 }
    },
    ...value
  },
  {
    kind: 'step',
    ...address,
    id: 'b',
    sequence: 2,
    position: 0,
    facts: { undoing: 'has' },
    code: 1,
    data: detailed.at(-1)!
  },
  { kind: 'cancelled', ...address, id: 'b', sequence: 2, setbacks: { undo }, ...value }
])
const terms: Terms[] = [
  { tenant: 'acme', budget: [['tokens', 99]] },
  { tenant: 'beta' },
  ...ON_KEY.map((onKey) => ({ tenant: 'gamma', onKey, maxDelay: 5 }))
]
const withTerms = encodeBatch({ ...batch, jobs: terms.map((terms, i) => ({ ...job, id: 'abcdef'[i]!, terms })) })
const selector = { agent: 'worker', type: 'work', tenant: '*' }
const settings = { concurrency: 2, rate: 5, per: 1_000 }
const estimate = { key: 'k', nonce: 7, uses }
const ofChild = { ...address, id: 'a/b', sequence: 6, ...value }
/** Job `a` has a budget and a step in flight. Its child has stored a step that holds a resource, and waited for a quota. */
const limited = encodeCommand(1, { ...limits, hasRules: true }, [
  { kind: 'limit', limit: { ...selector, settings, owner: 'p' } },
  { kind: 'limit', limit: { ...selector, tenant: 'acme', settings: { weight: 0.5 }, owner: 'p' } },
  { kind: 'limit', limit: { resource: 'tokens', settings: { rate: 9.5, per: 60_000 }, owner: 'q' } },
  { kind: 'limit', limit: { agent: 'other', owner: 'p' } },
  { kind: 'batch', owner: 'p', zone: '', batch: withTerms },
  {
    kind: 'batch',
    owner: 'w',
    zone: '',
    batch: encodeBatch({ ...batch, jobs: [{ ...job, id: 'a/b', key: 'l', parent: address }] })
  },
  { kind: 'running', ...address, setbacks: undefined, ...value },
  { kind: 'spent', ...address, facts: undefined, ...value },
  { kind: 'spent', ...address, facts: { estimate }, ...value },
  { kind: 'budgeted', ...address, facts: { budget: [['usd', 1.5]] }, ...value },
  { kind: 'step', ...ofChild, position: 0, facts: { usage: { ...usage, key: 'l' } }, code: 1, data: detailed.at(-2)! },
  { kind: 'delayed', delay: 0, ...ofChild, setbacks: { parked: { ...awaited, quota: true, expires: false } } },
  { kind: 'woken', ...ofChild }
])
const guessed = { key: 'm', nonce: 8, uses: [], guesses: [['usd', 0.5, 0.1]] as Guess[], provider: 'p m' }
const report = { ...usage, key: 'm', grantedAt: 1, holdMs: 0, provider: 'p m', stem: 'ask', unestimated: uses }
/** Job `a` has a guess in flight that has reported. The provider has refused the tenants of jobs `b` and `c`. */
const corrected = encodeCommand(1, limits, [
  { kind: 'batch', owner: 'p', zone: '', batch: withTerms },
  { kind: 'spent', ...address, facts: { estimate: guessed }, ...value },
  { kind: 'counted', ...address, facts: { usage: { ...report, state: 'running' }, serial: [7, 1] }, ...value },
  ...['b', 'c'].map((id, i) => {
    const facts = { usage: { ...report, holdMs: 9 }, serial: [7, 2 + i] as [number, number] }
    return { kind: 'counted' as const, ...address, id, sequence: 2 + i, facts, ...value }
  }),
  { kind: 'counted', ...address, attempt: 1, ...value },
  { kind: 'lift', selector: { agent: 'worker', tenant: 'gamma' } }
])
const tenantless = encodeCommand(1, limits, [
  {
    kind: 'batch',
    owner: 'p',
    zone: '',
    batch: encodeBatch({ ...batch, jobs: [...'abcdef'].map((id) => ({ ...job, id })) })
  }
])
const commands = [command, evicting, family, replaying, waiting, limited, corrected]
const advice = { transient: true, retryAfter: 1_500, steps: 2, maxRetries: 5, retryDelay: 0.5, retryFor: 60_000 }
const run = { agent: 'worker', id: 'a', time: 1, attempt: 1, firstPart: 0, parts: [value] }
const header = { op: 'report', epoch: 1, serial: 2, complete: true, ephemeral: false, stateful: [0] } as const

export const jobs: readonly Target[] = [
  target({ name: 'job batch', read: decodeBatch, inputs: [encodeBatch(batch), withTerms] }),
  target({ name: 'job batches', read: (bytes) => splitBatches(bytes, 4), inputs: [Uint8Array.of(1, 7, 2, 8, 9)] }),
  target({
    name: 'job command',
    read: checkRestart,
    inputs: [...commands, ...stored.map((one) => Buffer.from(one.command, 'base64'))]
  }),
  target({
    name: 'job waits',
    read: decodeWaits,
    inputs: [encodeWaits([{ ...address, after: 1, seen: 'running', caller: 'x' }])]
  }),
  target({
    name: 'job news',
    read: decodeNews,
    inputs: [
      encodeNews([
        {
          position: 1,
          isFinished: true,
          parts: [1, 2].map((sequence) => ({ ...value, sequence, attempt: 1, step: 'a' }))
        }
      ])
    ]
  }),
  target({ name: 'job prefix index', read: usePrefixIndex, inputs: [smallPrefixIndex().encode()] }),
  target({ name: 'page checksums', read: decodeChecksums, inputs: [encodeChecksums(new Map([[7, -1]]))] }),
  target({
    name: 'job snapshot',
    read: decodeTable,
    inputs: [...commands.map(snapshotAfter), ...stored.map((one) => Buffer.from(one.snapshot, 'base64'))],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'job snapshot limits',
    read: readSnapshotEnd,
    write: writeSnapshotEnd,
    seen: writeSnapshotEnd,
    values: [decodeTable(snapshotAfter(limited)).table],
    codes: ['ERR_CORRUPT']
  }),
  target({
    name: 'job report',
    read: decodeRuns,
    inputs: [
      encodeRuns([
        { ...run, phase: 'running', outcome: undefined, steps: { first: 0, unsaved: [step], isWaiting: false } },
        { ...run, phase: 'ended', outcome: { ok: true, result: value, error: undefined } },
        { ...run, phase: 'ended', outcome: { ok: false, error, trace, delay: 5 } }
      ]),
      encodeRuns([
        {
          ...run,
          phase: 'ended',
          parts: [value, { ...value, step: 'plan', repeated: 1 }],
          outcome: { ok: false, error: childError, trace, delay: undefined },
          steps: { first: 1, unsaved: detailed, isWaiting: true, labelsParts: true }
        }
      ]),
      encodeRuns([{ ...run, phase: 'ended', outcome: { ok: false, error: { ...error, advice }, delay: undefined } }]),
      encodeRuns([
        {
          ...run,
          phase: 'ended',
          outcome: { ok: false, error, delay: 5, parked: 2, isKept: true, wakesAfter: 2 },
          steps: { first: 0, unsaved: [], isWaiting: true, labelsParts: true, awaited }
        }
      ]),
      encodeRuns(
        (['released', 'wanted'] as const).map((place) => ({
          ...run,
          phase: 'running',
          outcome: undefined,
          steps: { first: 0, unsaved: [], isWaiting: true, awaited: { ...awaited, quota: true }, place }
        }))
      )
    ]
  }),
  target({ name: 'job step', read: decodeStep, write: encodeStep, inputs: [step, ...detailed] }),
  target({
    name: 'job trace',
    read: (bytes) => decodeTrace(Buffer.from(bytes).toString()),
    inputs: [Buffer.from(trace)]
  }),
  target({
    name: 'job history',
    read: (bytes) => decodeHistory(Buffer.from(bytes).toString()),
    inputs: [Buffer.from(history)]
  }),
  target({
    name: 'job call',
    read: (bytes) => decodeCall(JOB_CALLS, bytes),
    inputs: [
      encodeCall(header, Uint8Array.of(0)),
      encodeCall({ ...header, unreached: [[0, [1, 2]]] }),
      encodeCall({ op: 'steps', agent: 'worker', id: 'a', attempt: 1, from: 0 }),
      encodeCall({ op: 'get', agent: 'worker', id: 'a', data: false, steps: true }),
      encodeCall({ op: 'list', agent: 'worker', state: 'failed', before: [1, 2], caller: 'x' }),
      encodeCall({ op: 'scan', action: 'retry', parent: ['a', 'b'], idPrefix: 'x', since: 1, index: 2, dryRun: true }),
      encodeCall({ op: 'scan', action: 'cancel', waitingFor: 'approve' }),
      encodeCall({ op: 'notify', agent: 'worker', id: 'a', name: 'approve', key: 'click-1', nonce: 7 }, value.data),
      encodeCall({ op: 'wake', agent: 'worker', id: 'a', time: 1, attempt: 1 }),
      encodeCall({ op: 'discard', agent: 'worker', id: 'a', time: 1, attempt: 1, isEnded: true }),
      encodeCall({ op: 'settling', epoch: 1, keys: [2 ** 52] }),
      encodeCall({ ...header, settling: [['worker', 'a']] }),
      encodeCall({ op: 'inbox', agent: 'worker', id: 'a', attempt: 1, after: 2 }),
      encodeCall({ op: 'notified', agent: 'worker', id: 'a', time: 1, count: 3 }),
      encodeCall({ ...header, undoes: [0] }),
      encodeCall({ op: 'schedule', name: 's', ...timing }, definition.job),
      encodeCall({ op: 'submit' }, withTerms),
      encodeCall({ op: 'list', tenant: 'acme' }),
      encodeCall({
        op: 'limit',
        ...selector,
        resource: 'tokens',
        settings: { ...settings, weight: 2 },
        callers: ['x']
      }),
      encodeCall({ op: 'limits', after: 'x' }),
      encodeCall({ op: 'acquire', agent: 'worker', id: 'a', attempt: 1, ...estimate, isNested: true }),
      encodeCall({ op: 'acquire', agent: 'worker', id: 'a', attempt: 1, ...guessed, stem: 'ask' }),
      encodeCall({ op: 'lift', agent: 'worker', resource: 'tokens' }),
      encodeCall({
        ...header,
        corrections: { series: 7, first: 1, items: [{ agent: 'worker', id: 'a', sequence: 1, usage: report }] }
      }),
      encodeCall({ op: 'proceed', agent: 'worker', id: 'a', time: 1, key: 'k' }),
      encodeCall({ op: 'retry', agent: 'worker', id: 'a', budget: uses, discardSteps: true }),
      encodeCall({ ...header, complete: false, large: true, renewals: [0] }),
      encodeCall({ op: 'ping' }),
      encodeCall({ op: 'pair', ticket: 1 }),
      encodeCall({ op: 'pages', pages: [1, 2] })
    ]
  }),
  target({
    name: 'job reply',
    read: decodeReply,
    inputs: [encodeReply({ value }), encodeReply({ error, leader: 'p', crowded: true }), encodeReply({ moved: 1 })]
  }),
  target({
    name: 'job call piece',
    read: decodePiece,
    inputs: [encodePiece({ number: 1, left: 0, bytes: value.data })]
  }),
  target({
    name: 'job schedule',
    read: (bytes) => readSchedule(new ByteReader(bytes)),
    write: (schedule) => {
      const out = new ByteWriter()
      writeSchedule(out, schedule)
      return out.finish()
    },
    values: [{ name: 's', revision: 1, nextAt: 9, definition, last: { at: 5, agent: 'worker', id: 's@5' } }]
  }),
  target({
    name: 'job of a schedule',
    read: (bytes) => encodeScheduledJob(decodeScheduledJob(bytes)),
    inputs: [definition.job, withTerms]
  }),
  target({
    name: 'job origin',
    read: (bytes) => splitOrigin(Buffer.from(bytes).toString()),
    inputs: [Buffer.from('eu\0worker')]
  }),
  target({
    name: 'cron expression',
    read: checkTicks,
    inputs: ['*/5 1-3,7 L * MON#2', '0 30 1 15W JAN-MAR *', '@daily'].map((cron) => Buffer.from(cron)),
    codes: ['ERR_CONFIG']
  })
]
