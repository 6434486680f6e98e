import assert from 'node:assert/strict'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { decodeCall, encodeCall } from '../../../protocols/paged-groups/codec.ts'
import { decodeBatch, writeBatch } from '../../../protocols/replicated-jobs/batch-codec.ts'
import { JOB_CALLS } from '../../../protocols/replicated-jobs/call-codec.ts'
import { decodeCommand, encodeCommand, updateOf } from '../../../protocols/replicated-jobs/command-codec.ts'
import {
  COMMAND_VERSION,
  MAX_AWAITED_LIST,
  MAX_NOTIFICATION_NAME_BYTES,
  MAX_PERIOD_MS,
  MAX_RESOURCE_BYTES,
  MAX_RESOURCES,
  MAX_TENANT_BYTES,
  NEVER
} from '../../../protocols/replicated-jobs/constants.ts'
import { decodeTrace, encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import { type Amounts, type Limit, ON_KEY, type Terms } from '../../../protocols/replicated-jobs/limits.ts'
import type {
  AwaitedEvents,
  Call,
  RunReport,
  StepDetails,
  Submission,
  UpdateKind
} from '../../../protocols/replicated-jobs/messages.ts'
import { decodeRuns, encodeRuns } from '../../../protocols/replicated-jobs/report-codec.ts'
import { decodeStep, encodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'

const MALFORMED = { code: 'ERR_MALFORMED' }
const KINDS = ['value', 'error', 'reference', 'race', 'retry', 'timer'] as const
const value = { code: 1, data: Uint8Array.of(7) }
const step = { key: 'k', name: 'n', isChild: true, ms: 5, value }
const details: StepDetails = {
  kind: 'error',
  seen: 2,
  byteTypes: 'B',
  digest: Uint8Array.of(9),
  parts: [{ step: 'n', value }],
  isFinal: true,
  failedAt: 8,
  retried: [3, 4],
  wanted: [3],
  ordinal: 6,
  lateMs: 10,
  failures: 11,
  dueAt: 12,
  notification: 13,
  hasUndo: true,
  usage: undefined
}
const STEP_BYTES = [1, 107, 1, 110, 1, 5, 1, 1, 7]
/** Without the kind, which comes first. */
const DETAIL_BYTES = [2, 1, 66, 1, 9, 1, 1, 110, 1, 1, 7, 1, 8, 2, 3, 4, 1, 3, 6, 10, 11, 12, 13, 1, 0]
const error = { name: 'Error', code: 'E_X', message: 'no', retryable: false, child: { agent: 'a', id: 'j/c' } }

/** Drops the members that are undefined. */
const defined = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

/** Also decodes the step's parts. */
function decodeWhole(bytes: Uint8Array) {
  const step = decodeStep(bytes)
  return { ...step, details: { ...step.details, parts: [...step.details!.parts] } }
}

describe('the codecs of replicated jobs', () => {
  it('write and read a step with and without details', () => {
    assert.deepEqual([...encodeStep(step)], STEP_BYTES)
    assert.deepEqual(decodeStep(Uint8Array.from(STEP_BYTES)), step)
    for (const [index, kind] of KINDS.entries()) {
      const detailed = { ...step, details: { ...details, kind } }
      const bytes = [...STEP_BYTES, index, ...DETAIL_BYTES]
      assert.deepEqual([...encodeStep(detailed)], bytes)
      assert.deepEqual(decodeWhole(Uint8Array.from(bytes)), detailed)
      assert.deepEqual([...encodeStep(decodeStep(Uint8Array.from(bytes)))], bytes)
    }
  })

  it('refuse details that are cut, too long or of an unknown kind', () => {
    const cut = DETAIL_BYTES.map((_, end) => [1, ...DETAIL_BYTES.slice(0, end)])
    for (const bytes of [...cut, [1, ...DETAIL_BYTES, 0], [KINDS.length, ...DETAIL_BYTES]])
      assert.throws(() => decodeStep(Uint8Array.of(...STEP_BYTES, ...bytes)), MALFORMED)
  })

  it('keep the labels of parts only in the runs that announce them', () => {
    const steps = { first: 3, unsaved: [Uint8Array.from(STEP_BYTES)], isWaiting: true }
    const parts = [
      { ...value, step: 'plan/frage ü', repeated: 300 },
      { ...value, step: undefined, repeated: undefined }
    ]
    const outcome = { ok: false, error, delay: 5 } as const
    const run: RunReport = { agent: 'a', id: 'j', time: 1, attempt: 2, phase: 'ended', firstPart: 4, parts, outcome }
    const labelled = { ...run, steps: { ...steps, labelsParts: true } }
    const bytes = new Uint8Array(encodeRuns([labelled, { ...run, steps }, run, labelled]))
    const runs = decodeRuns(bytes)
    assert.deepEqual(
      runs.map((each) => each.parts),
      [parts, [value, value], [value, value], parts]
    )
    assert.deepEqual(
      runs.map((each) => each.steps),
      [labelled.steps, steps, undefined, labelled.steps]
    )
    assert.partialDeepStrictEqual(runs[0]!.outcome, outcome)
    assert.throws(() => decodeRuns(bytes.subarray(0, -1)), MALFORMED)
  })

  it('keep the version and the setbacks of a command, and refuse a later version', () => {
    const limits = {
      backlog: 1,
      backlogBytes: 2,
      retention: 3,
      finishedBytes: 4,
      ttl: 5,
      progressBytes: 6,
      hasRules: false
    }
    const setbacks = { error, unreached: [0, 2], dueAt: 99, step: 'plan', repeated: 1 }
    const update = { agent: 'a', id: 'j', sequence: 1, attempt: 1, worker: 'w', ttl: 0, setbacks, ...value }
    const bytes = encodeCommand(1, limits, [{ kind: 'requeued', ...update }])
    assert.partialDeepStrictEqual(decodeCommand(bytes), { version: COMMAND_VERSION, items: [{ setbacks }] })
    assert.throws(() => decodeCommand(bytes.with(0, COMMAND_VERSION + 1)), MALFORMED)
  })

  it('read an update that a stored log addresses by its alias', () => {
    const limits = {
      backlog: 1,
      backlogBytes: 2,
      retention: 3,
      finishedBytes: 4,
      ttl: 5,
      progressBytes: 6,
      hasRules: false
    }
    const update = { kind: 'woken', agent: 'a', id: 'j', sequence: 1, attempt: 0, worker: '', ...value } as const
    const bytes = encodeCommand(1, limits, [update])
    assert.deepEqual(decodeCommand(bytes.with(bytes.indexOf(30), 46)), decodeCommand(bytes))
  })

  it('keep what a run awaits, and how many notifications it knew of when it parked', () => {
    const parts = [{ ...value, step: 'ask', repeated: 1 }]
    const runOf = (awaited: AwaitedEvents, parked: number): RunReport => ({
      ...{ agent: 'a', id: 'j', time: 1, attempt: 2, phase: 'ended', firstPart: 0, parts },
      outcome: { ok: false, error, delay: 5, parked },
      steps: { first: 3, unsaved: [Uint8Array.from(STEP_BYTES)], isWaiting: true, labelsParts: true, awaited }
    })
    const awaited = { notifications: ['approve', 'geprüft'], sleeps: ['nap'], until: NEVER }
    const runs = [runOf(awaited, 0), runOf({ notifications: [], sleeps: [], until: 0 }, 300)]
    assert.partialDeepStrictEqual(decodeRuns(new Uint8Array(encodeRuns(runs))), runs)
    const refused = [
      runOf({ ...awaited, sleeps: Array(MAX_AWAITED_LIST.count + 1).fill('nap') }, 0),
      runOf({ ...awaited, until: NEVER + 1 }, 0),
      runOf(awaited, -1)
    ]
    for (const run of refused) assert.throws(() => decodeRuns(encodeRuns([run])), MALFORMED)
  })

  it('keep the setbacks of waits, notifications and an undo', () => {
    const limits = {
      backlog: 1,
      backlogBytes: 2,
      retention: 3,
      finishedBytes: 4,
      ttl: 5,
      progressBytes: 6,
      hasRules: false
    }
    const parked = { notifications: ['approve'], sleeps: ['nap'], until: NEVER, seen: 0, expires: true }
    const changes: [UpdateKind, object][] = [
      ['notified', { notification: ['approve', 'click-1', 2 ** 47] }],
      ['delayed', { parked, wakes: [2, 3] }],
      ['step', { takes: 2, undoing: 'has', shownAttempt: 1 }],
      ['step', { undoing: 'is' }],
      ['failed', { undo: { outcome: 'cancelled', error, skipped: 1, failures: [{ step: 'seat (undo)', error }] } }]
    ]
    const update = { agent: 'a', id: 'j', sequence: 1, attempt: 1, worker: 'w', amount: 0, ...value }
    const updates = changes.map(([kind, setbacks]) => updateOf({ ...update, kind, setbacks }))
    assert.partialDeepStrictEqual(decodeCommand(new Uint8Array(encodeCommand(1, limits, updates))).items, updates)
  })

  it('keep the calls for notifications, and refuse a name that is empty or too long', () => {
    const notify = { op: 'notify', agent: 'a', id: 'j', name: 'approve', key: 'click-1', nonce: 7 } as const
    const calls: Call[] = [
      notify,
      { op: 'inbox', agent: 'a', id: 'j', attempt: 2, after: 3 },
      { op: 'notified', agent: 'a', id: 'j', time: 1, count: 4 },
      { op: 'scan', action: 'retry', waitingFor: 'approve' }
    ]
    for (const call of calls) assert.partialDeepStrictEqual(decodeCall(JOB_CALLS, encodeCall(call)).call, call)
    for (const name of ['', 'x'.repeat(MAX_NOTIFICATION_NAME_BYTES + 1)])
      assert.throws(() => decodeCall(JOB_CALLS, encodeCall({ ...notify, name })), MALFORMED)
  })

  describe('for tenants, limits and usage', () => {
    const limits = {
      backlog: 1,
      backlogBytes: 2,
      retention: 3,
      finishedBytes: 4,
      ttl: 5,
      progressBytes: 6,
      hasRules: false
    }
    const amounts: Amounts = [
      ['tokens', 2 ** 53],
      ['€', 0.1 + 0.2],
      ['calls', 0]
    ]
    const badAmounts: Amounts[] = [
      [['', 1]],
      [['x'.repeat(MAX_RESOURCE_BYTES + 1), 1]],
      ...[-1, Number.NaN, Infinity].map((amount): Amounts => [['tokens', amount]]),
      Array.from({ length: 2 * MAX_RESOURCES + 1 }, (_, i) => [`r${i}`, 1])
    ]

    const batchOf = (...all: (Terms | undefined)[]) => batchWith(all.map((terms) => ({ terms })))

    function batchWith(all: Partial<Submission>[]): Uint8Array {
      const out = new ByteWriter()
      const job = { id: 'j', time: 1, delay: 0, at: 0, ttl: undefined, key: 'k', extra: undefined, ...value }
      const attributes = { source: 'phoenix://p/front', type: 'work', routing: { target: 'a' } }
      writeBatch(
        out,
        attributes,
        all.map((own) => ({ ...job, ...own }))
      )
      return out.finish()
    }

    it('keep the terms of each job, and write a lone tenant without a map', () => {
      const all = [
        { tenant: 'ü'.repeat(MAX_TENANT_BYTES / 2) },
        undefined,
        { budget: amounts },
        { tenant: 'acme', maxDelay: 0 },
        ...ON_KEY.map((onKey) => ({ tenant: 'acme', onKey }))
      ]
      assert.deepEqual(defined(decodeBatch(batchOf(...all)).jobs.map(({ terms }) => terms)), defined(all))
      // The flags, id, time, key, tenant and data.
      assert.deepEqual([...batchOf({ tenant: 'x' }).subarray(-12)], [0x88, 1, 1, 106, 1, 1, 107, 1, 120, 1, 1, 7])
    })

    it('refuse invalid terms in both forms', () => {
      const tenants = ['', '*', 'x'.repeat(MAX_TENANT_BYTES + 1)]
      const refused: Terms[] = [
        ...tenants.flatMap((tenant): Terms[] => [{ tenant }, { tenant, onKey: 'skip' }]),
        ...badAmounts.map((budget) => ({ budget })),
        { onKey: 'merge' as 'skip' },
        ...[-1, 0.5, 2 ** 41 + 1].map((maxDelay) => ({ maxDelay }))
      ]
      for (const terms of refused) assert.throws(() => decodeBatch(batchOf(terms)), MALFORMED, JSON.stringify(terms))
    })

    it('refuse onKey and maxDelay without a key, and for a child', () => {
      const parent = { agent: 'a', id: 'p', sequence: 1, attempt: 1 }
      for (const terms of [{ onKey: 'restart' }, { maxDelay: 5 }] as const)
        for (const own of [{ key: undefined }, { parent }])
          assert.throws(() => decodeBatch(batchWith([{ ...own, terms }])), MALFORMED)
    })

    it('keep the usage of a step exactly, and refuse invalid amounts', () => {
      const usage = { used: amounts, granted: [['tokens', 1e-7]] as const, grantedAt: 2 ** 41, holdMs: 1_500 }
      const stepWith = (more: object) => ({ ...step, details: { ...details, usage: { ...usage, ...more } } })
      assert.deepEqual(decodeWhole(new Uint8Array(encodeStep(stepWith({})))), stepWith({}))
      const small = stepWith({ used: [['t', 1.5]], granted: [], grantedAt: 2, holdMs: 3 })
      assert.deepEqual([...encodeStep(small).subarray(-11)], [1, 1, 1, 116, 3, 49, 46, 53, 0, 2, 3])
      for (const bad of badAmounts)
        for (const more of [{ used: bad }, { granted: bad }])
          assert.throws(() => decodeStep(encodeStep(stepWith(more))), MALFORMED)
    })

    it("keep a run's place, and whether it waits for a quota", () => {
      const run = {
        agent: 'a',
        id: 'j',
        time: 1,
        attempt: 2,
        phase: 'running',
        firstPart: 0,
        outcome: undefined
      } as const
      const awaited = { notifications: [], sleeps: ['ask'], until: NEVER }
      const waits = [{}, { awaited }, { awaited: { ...awaited, quota: true } }]
      const all = ([{}, { place: 'released' }, { place: 'wanted' }] as const).flatMap((place) =>
        waits.map((wait) => ({ first: 0, unsaved: [], isWaiting: true, ...place, ...wait }))
      )
      const runs = decodeRuns(encodeRuns(all.map((steps) => ({ ...run, parts: [], steps }))))
      assert.deepEqual(
        runs.map(({ steps }) => steps),
        all
      )
    })

    it('keep limits, their removal, the updates for usage and whether there are rules', () => {
      const declared: Limit[] = [
        { agent: 'a', type: 't', tenant: 'acme', settings: { concurrency: 1, weight: 0.001 }, owner: 'o' },
        { tenant: '*', resource: 'tokens', settings: { rate: 0.5, per: MAX_PERIOD_MS }, owner: 'o' },
        { agent: 'a', owner: '' }
      ]
      const parked = { notifications: [], sleeps: ['ask'], until: NEVER, quota: true, expires: false }
      const changes: [UpdateKind, object][] = [
        ['spent', { estimate: { key: 'k', nonce: 2 ** 47, uses: amounts } }],
        ['step', { usage: { key: 'k', used: amounts, granted: amounts, grantedAt: 1, holdMs: 2 } }],
        ['budgeted', { budget: amounts }],
        ['delayed', { parked }],
        ['woken', {}]
      ]
      const update = { agent: 'a', id: 'j', sequence: 1, attempt: 1, worker: 'w', amount: 0, ...value }
      const sections = [
        ...declared.map((limit) => ({ kind: 'limit', limit }) as const),
        ...changes.map(([kind, setbacks]) => updateOf({ ...update, kind, setbacks }))
      ]
      for (const own of [limits, { ...limits, hasRules: true }]) {
        const command = decodeCommand(new Uint8Array(encodeCommand(1, own, sections)))
        assert.deepEqual(command.limits, own)
        assert.deepEqual(defined(command.items), defined(sections))
      }
    })

    it('keep the calls, and refuse invalid selectors, settings and amounts', () => {
      const acquire = { op: 'acquire', agent: 'a', id: 'j', attempt: 1, key: 'k', nonce: 7, uses: amounts } as const
      const extend = { op: 'retry', agent: 'a', id: 'j', budget: amounts, discardSteps: true } as const
      const limit = { op: 'limit', agent: 'a', type: 't', tenant: '*', settings: { rate: 3, per: 1 } } as const
      const calls: Call[] = [
        ...[acquire, extend, limit],
        { op: 'submit' },
        { op: 'limit', resource: 'tokens' },
        { op: 'limits', after: 'x' },
        { op: 'proceed', agent: 'a', id: 'j', time: 1, key: '' },
        { op: 'list', tenant: 'acme' }
      ]
      const copy = (call: Call) => decodeCall(JOB_CALLS, encodeCall(call)).call
      assert.deepEqual(defined(calls.map(copy)), calls)
      const badSettings = [
        ...[0, 1.5].map((concurrency) => ({ concurrency })),
        ...[0, Number.NaN, Infinity].map((rate) => ({ rate })),
        ...[0, MAX_PERIOD_MS + 1].map((per) => ({ rate: 1, per })),
        ...[0, 1_001].map((weight) => ({ weight }))
      ]
      const refused: Call[] = [
        ...badSettings.map((settings) => ({ ...limit, settings })),
        ...['agent', 'type', 'tenant', 'resource'].map((name) => ({ ...limit, [name]: '' })),
        ...badAmounts.flatMap((bad) => [
          { ...acquire, uses: bad },
          { ...extend, budget: bad }
        ]),
        { ...acquire, key: '' }
      ]
      for (const call of refused) assert.throws(() => copy(call), MALFORMED, JSON.stringify(call))
    })
  })

  it('keep the step, status and request id of a trace', () => {
    const thrown = { message: 'busy', statusCode: 429, headers: new Headers({ 'x-request-id': 'r' }) }
    assert.partialDeepStrictEqual(decodeTrace(encodeTrace(thrown, 'ask')), { step: 'ask', status: 429, requestId: 'r' })
  })
})
