import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decodeCommand, encodeCommand, updateOf } from '../../protocols/replicated-jobs/command-codec.ts'
import {
  Admission,
  COMMAND_VERSION,
  MAX_UNREAD,
  NEVER,
  UpdateResult
} from '../../protocols/replicated-jobs/constants.ts'
import { type Amounts, type Limit, ON_KEY } from '../../protocols/replicated-jobs/limits.ts'
import { type Command, type Parent, type SubmittedJob, UPDATE_KINDS } from '../../protocols/replicated-jobs/messages.ts'
import { fingerprint, keyFingerprint } from '../../src/jobs/core/id-index.ts'
import { InheritedKeys } from '../../src/jobs/core/inherited-keys.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { NONE, Status } from '../../src/jobs/core/rows.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'

const limits = {
  backlog: 12,
  backlogBytes: 2 ** 20,
  retention: 400,
  finishedBytes: 6_000,
  ttl: 1_000,
  progressBytes: 2_000,
  hasRules: false
}
const version = COMMAND_VERSION
const attributesOf = (target: string) => ['a', 'b'].map((type) => ({ source: 's', type, routing: { target } }))
const attributes = { worker: attributesOf('worker'), other: attributesOf('other') }
const IDS = Array.from({ length: 16 }, (_, i) => String(i))
const agentOf = (id: string) => (/^1[0-5]$/.test(id) ? 'other' : 'worker')
const value = { code: 1, data: new Uint8Array(3) }
const undo = { outcome: 'failed', skipped: 0, failures: [] } as const
const snapshotOf = (table: JobTable) => encodeTable({ table, fragments: [] })

function submission(id: string, type = 0, key?: string, delay = 0, parent?: Parent): SubmittedJob {
  const job = { id, time: 0, delay, at: 0, ttl: undefined, key, extra: undefined, parent, ...value }
  return { kind: 'job', owner: 'o', zone: '', attributes: attributes[agentOf(id)][type]!, job }
}

function update(
  table: JobTable,
  id: string,
  kind: (typeof UPDATE_KINDS)[number],
  amount = 0,
  setbacks?: object
): Command['items'][number] {
  const sequence = table.rows.sequence[table.find(agentOf(id), id)] ?? 0
  return updateOf({ kind, agent: agentOf(id), id, sequence, attempt: 1, worker: 'w', amount, setbacks, ...value })
}

/** Changes that versions below 3 lack. They pick their job among the unfinished ones. */
const waitChange = fc.record({
  job: fc.nat(2),
  action: fc.constantFrom('notify', 'notify', 'take', 'park', 'book', 'fail', 'cancel', 'undo', 'end'),
  number: fc.nat(3),
  flag: fc.boolean()
})

type ValueOf<A> = A extends fc.Arbitrary<infer T> ? T : never

function waitUpdate(table: JobTable, time: number, change: ValueOf<typeof waitChange>) {
  const { job, action, number, flag } = change
  const isOpen = (row: number) => row !== NONE && !table.isFinished(row)
  const id = IDS.filter((id) => isOpen(table.find(agentOf(id), id)))[job] ?? '0'
  const position = table.steps.get(table.find(agentOf(id), id))?.length ?? 0
  const parked = { notifications: [], sleeps: [], until: flag ? NEVER : time + 90, expires: number === 1 }
  const updates: Record<typeof action, [(typeof UPDATE_KINDS)[number], Setbacks]> = {
    notify: ['notified', { notification: ['go', `click-${number}`, Number(flag)] }],
    take: ['step', { takes: number }],
    park: ['delayed', { parked: { ...parked, seen: number === 3 ? undefined : number } }],
    book: ['step', { undoing: 'has' }],
    undo: ['step', { undoing: 'is' }],
    fail: ['failed', {}],
    cancel: ['cancelled', {}],
    end: [flag ? 'failed' : 'delayed', { undo }]
  }
  return update(table, id, updates[action][0], position, updates[action][1])
}

function parentIn(table: JobTable, id: string): Parent {
  return { agent: agentOf(id), id, sequence: table.rows.sequence[table.find(agentOf(id), id)] ?? 0, attempt: 1 }
}

const maybe = <const T>(...values: T[]) => fc.constantFrom(undefined, ...values)
const amounts = fc.uniqueArray(fc.tuple(fc.constantFrom('tokens', 'usd'), fc.constantFrom(0, 0.1, 1, 3)), {
  selector: ([resource]) => resource
})
const sendChange = fc.record({
  id: fc.constantFrom(...IDS),
  type: fc.constantFrom(0, 0, 0, 1),
  key: maybe('x', 'x', 'y'),
  delay: fc.constantFrom(0, 0, 50),
  parent: maybe(undefined, 0, 1),
  owner: fc.constantFrom('o', 'o', 'p'),
  tenant: maybe('acme', 'acme', 'beta'),
  budget: fc.option(amounts, { nil: undefined, freq: 2 }),
  onKey: maybe(...ON_KEY),
  maxDelay: maybe(0, 30)
})
const limitChange = fc.record({
  agent: maybe('worker'),
  type: maybe(undefined, 'a'),
  tenant: maybe('*', 'acme'),
  resource: maybe('tokens', 'usd'),
  settings: maybe({ concurrency: 1, weight: 2 }, { rate: 3, per: 100 }, { rate: 5, per: 700 }),
  owner: fc.constantFrom('o', 'p')
})
/** These pick their job among the queued ones, or among the finished ones for a retry or a purge. */
const usageChange = fc.record({
  job: fc.nat(3),
  action: fc.constantFrom(
    ...([
      'start',
      'acquire',
      'acquire',
      'acquire',
      'store',
      'store',
      'count',
      'count',
      'lift',
      'park',
      'woken',
      'budgeted'
    ] as const),
    ...(['running', 'waiting', 'succeeded', 'failed', 'requeued', 'cleared', 'purged'] as const)
  ),
  step: fc.constantFrom('s', 't'),
  nonce: fc.nat(1),
  uses: amounts,
  used: amounts,
  holdMs: fc.constantFrom(0, 0, 0, 40)
})
/** Every estimate has one of these calls. Their limit never changes, and no step corrects them. */
const CALLS = { resource: 'calls', settings: { rate: 3, per: 300 }, owner: 'o' }

/** In the form that a member reads from the log. */
function limitSection(limit: Limit): Command['items'][number] {
  return decodeCommand(encodeCommand(0, limits, [{ kind: 'limit', limit }])).items[0]!
}

function pick(table: JobTable, position: number, test: (row: number) => boolean): string | undefined {
  const ids = IDS.filter((id) => table.find(agentOf(id), id) !== NONE && test(table.find(agentOf(id), id)))
  return ids[position % ids.length]
}

function sendWithTerms(table: JobTable, change: ValueOf<typeof sendChange>): SubmittedJob {
  const { id, type, key, delay, owner, tenant, budget } = change
  const parent = change.parent === undefined ? undefined : pick(table, change.parent, (row) => table.isQueued(row))
  // The codec refuses the other combinations.
  const onKey = key === undefined || parent !== undefined ? undefined : change.onKey
  const maxDelay = onKey === 'replace' || onKey === 'restart' ? change.maxDelay : undefined
  const plain = submission(id, type, key, delay, parent === undefined ? undefined : parentIn(table, parent))
  return { ...plain, owner, job: { ...plain.job, terms: { tenant, budget, onKey, maxDelay } } }
}

function usageUpdate(table: JobTable, time: number, change: ValueOf<typeof usageChange>, isLatest: boolean) {
  const { job, step, nonce, uses, used, holdMs } = change
  const action = !isLatest && ['count', 'lift'].includes(change.action) ? 'store' : change.action
  if (action === 'lift') return { kind: 'lift', selector: { agent: 'worker', tenant: 'acme' } } as const
  const isForFinished = ['requeued', 'cleared', 'purged'].includes(action)
  const id =
    pick(table, job, (row) =>
      isForFinished ? table.isFinished(row) : table.isQueued(row) || table.awaitsQuota(row)
    ) ?? '0'
  const position = table.steps.get(table.find(agentOf(id), id))?.length ?? 0
  // As in a real run, no other job has a step with this key.
  const key = `${id}/${step}`
  const guessed = isLatest && step === 't' && { guesses: [['words', 2, 1]], provider: 'model' }
  const estimate = { key, nonce, uses: [...uses, ['calls', 1]] as Amounts, ...guessed }
  // From version 4 on, a call without an estimate in flight is refunded what it claims to have counted.
  const granted = isLatest ? uses.map(([resource]) => [resource, 0]) : uses
  const parked = { notifications: [], sleeps: [key], until: NEVER, quota: true, expires: false }
  if (action === 'start') return update(table, id, 'spent')
  if (action === 'acquire') return update(table, id, 'spent', 0, { estimate })
  if (action === 'park') return update(table, id, 'delayed', 0, { parked })
  if (action === 'count' && step === 't' && nonce === 0) return update(table, id, 'counted')
  if (action === 'count') {
    const grantedAt = table.usage.estimates.get(table.find(agentOf(id), id))?.get(key)?.at ?? time
    const state = ['running', 'returned', undefined][(job + nonce) % 3]
    const usage = { key, used, granted, grantedAt, holdMs, state, stem: step, unestimated: used }
    return update(table, id, 'counted', 0, { usage, serial: [nonce, time] })
  }
  if (action !== 'store') return update(table, id, action, 0, action === 'budgeted' ? { budget: uses } : undefined)
  return update(table, id, 'step', position, {
    usage: { key, used, granted, grantedAt: Math.max(0, time - 60), holdMs }
  })
}

function rowsOf(table: JobTable): number[] {
  const rows: number[] = []
  for (let row = table.rows.oldest; row !== NONE; row = table.rows.newer[row]!) rows.push(row)
  return rows
}

function bySequence({ sequence }: JobTable['rows']) {
  return (byRow: Iterable<readonly [number, unknown]>) =>
    new Map(Array.from(byRow, ([row, value]) => [sequence[row], value]))
}

/** The state of tenants, limits, keys and usage. */
function limitsOf(table: JobTable) {
  const { rows, limits, usage } = table
  const { started, deadlines } = table.rivals
  const byJob = bySequence(rows)
  return {
    tenants: byJob(rowsOf(table).flatMap((row) => (table.tenantOf(row) ? [[row, table.tenantOf(row)] as const] : []))),
    started: byJob(Array.from(started, (row) => [row, true])),
    deadlines: byJob(deadlines),
    usage: byJob(usage.own),
    totals: byJob(usage.total),
    budgets: byJob(usage.budgets),
    estimates: byJob(usage.estimates),
    scopes: limits.scopes,
    windows: new Map(limits.scopes.values().flatMap(({ key, windows }) => (windows.size > 0 ? [[key, windows]] : []))),
    holds: new Map(
      Array.from(limits.holds.all, ([key, { jobs, ...hold }]) => [key, [hold, jobs.map(({ row: _, ...job }) => job)]])
    ),
    streaks: limits.holds.streaks,
    serials: table.spending.serials,
    reports: table.spending.reports.types
  }
}

function columnsOf(table: JobTable) {
  const names = [
    'sequence',
    'status',
    'page',
    'item',
    'updatePage',
    'updateItem',
    'bytes',
    'dueAt',
    'endsAt',
    'key'
  ] as const
  return rowsOf(table).map((row) => names.map((name) => table.rows[name][row]))
}

/** The state of waits and undo, by sequence number. */
function waitsOf({ rows, inboxes, parked, undoing, steps }: JobTable) {
  const byJob = bySequence(rows)
  const undoable = steps.entries().flatMap(([row, { undoable }]) => (undoable > 0 ? [[row, undoable] as const] : []))
  return { inboxes: byJob(inboxes), parked: byJob(parked), undoing: byJob(undoing), undoable: byJob(undoable) }
}

function checkInvariants(table: JobTable): void {
  const { status, key, page, updatePage, bytes } = table.rows
  const rows = rowsOf(table)
  const unfinished = rows.filter((row) => !table.isFinished(row))
  assert.equal(table.backlog, unfinished.length)
  assert.equal(
    table.backlogBytes + table.stepBytes.total,
    unfinished.reduce((sum, row) => sum + bytes[row]!, 0)
  )
  const holders = rows.filter((row) => key[row] && (table.isQueued(row) || status[row] === Status.retrying))
  assert.deepEqual(holders.map((row) => key[row]).sort(), [...table.keys.keys()].sort())
  for (const row of rows) if (status[row] === Status.blocked) assert.ok(table.keys.has(key[row]!))
  const parts = [...table.progress.values()].flatMap(({ parts }) => parts.filter((_, i) => i % 3 === 0))
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0)
  assert.equal(table.finished.bytes, sum(rows.map((row) => bytes[row]!)) - table.backlogBytes - table.stepBytes.total)
  const stepBytesOf = (row: number) => (table.steps.get(row)?.bytes ?? 0) + (table.inboxes.get(row)?.bytes ?? 0)
  assert.equal(table.stepBytes.total, sum(unfinished.map(stepBytesOf)))
  for (const linked of [...table.family.parents].flat()) assert.ok(rows.includes(linked))
  assert.equal(table.progressBytes, sum(unfinished.map((row) => table.progress.get(row)?.bytes ?? 0)))
  for (const total of ['backlog', 'backlogBytes', 'progressBytes'] as const)
    assert.equal(sum(Array.from(table.agents.values(), (usage) => usage[total])), table[total])
  const records = rows.filter((row) => !table.rows.hasOnlyId(row))
  const steps = [...table.steps.values()].flatMap(({ pages }) => pages)
  const notifications = [...table.inboxes.values()].flatMap(({ unread }) => [...unread.values()].map(([page]) => page))
  const own = records.flatMap((row) => [page[row]!, updatePage[row]!])
  const references = [...own, ...parts, ...steps, ...notifications].filter(Boolean)
  for (const [row, { count, unread, bytes }] of table.inboxes) {
    assert.ok(records.includes(row) && unread.keys().every((number) => number >= 1 && number <= count))
    assert.equal(bytes, sum(Array.from(unread.values(), (entry) => entry[2])))
  }
  for (const row of table.parked.keys()) assert.ok(rows.includes(row) && status[row] === Status.retrying)
  for (const [row, end] of table.undoing)
    assert.ok(unfinished.includes(row) && (end === Status.failed || end === Status.cancelled))
  for (const { undoable, length } of table.steps.values()) assert.ok(undoable >= 0 && undoable <= length)
  assert.deepEqual(
    new Map([...Map.groupBy(references, (one) => one)].map(([one, all]) => [one, all.length])),
    table.pages
  )
  const { usage, limits } = table
  const { started, deadlines } = table.rivals
  for (const row of [...started, ...deadlines.keys()]) assert.ok(unfinished.includes(row) && key[row] !== 0)
  for (const row of rows) if (table.tenantOf(row) !== '') assert.ok(records.includes(row))
  for (const row of [...usage.own.keys(), ...usage.total.keys(), ...usage.budgets.keys()])
    assert.ok(records.includes(row))
  for (const row of usage.estimates.keys()) assert.ok(rows.includes(row) && table.isQueued(row))
  for (const [row, own] of usage.own)
    for (const [resource, amount] of own) assert.ok(usage.total.get(row)!.get(resource)! >= amount)
  assert.equal(limits.size, sum(Array.from(limits.scopes.values(), (scope) => scope.limits.size)))
  for (const flow of table.flows.values()) {
    const own = records.filter((row) => table.flowOf(row) === flow)
    assert.deepEqual(
      flow.counts,
      flow.counts.map((_, i) => own.filter((row) => status[row] === i).length)
    )
    assert.equal(flow.queue.size, own.filter((row) => table.isQueued(row)).length)
  }
}

/** Call before a submission. The returned function checks what it has done, and says whether `onKey` had an effect. */
function expectOnKey(table: JobTable, { attributes, job, owner }: SubmittedJob, hasRules: boolean) {
  const { rows, family } = table
  const agent = attributes.routing!.target!
  const sequencesOf = (some: number[]) => some.map((row) => rows.sequence[row]!)
  const open = () => rowsOf(table).filter((row) => !table.isFinished(row) && !table.undoing.has(row))
  const { onKey, tenant = job.parent ? table.tenantOf(table.find(job.parent.agent, job.parent.id)) : '' } = job.terms!
  const rivals = open().filter(
    (row) =>
      rows.key[row] === keyFingerprint(agent, job.key ?? '') &&
      table.flowOf(row).type === attributes.type &&
      table.tenantOf(row) === tenant &&
      (!hasRules || table.ownerOf(row) === owner)
  )
  const targets = rivals.filter((row) => onKey === 'restart' || (onKey === 'replace' && !table.rivals.started.has(row)))
  const withDescendants = (some: number[]) => sequencesOf(some.flatMap((row) => [row, ...family.descendantsOf(row)]))
  const may = withDescendants(targets)
  const must = withDescendants(targets.filter((row) => !table.rivals.deadlines.has(row)))
  const before = sequencesOf(open())
  return (admission: number): boolean => {
    const after = sequencesOf(open())
    const cancelled = before.filter((sequence) => !after.includes(sequence))
    const isSkipped = onKey === 'skip' && rivals.length > 0
    assert.equal(admission === Admission.skipped, isSkipped && admission !== Admission.duplicate)
    if (admission !== Admission.stored) assert.deepEqual(cancelled, [])
    else {
      assert.ok(
        cancelled.every((sequence) => may.includes(sequence)),
        'another job was cancelled'
      )
      assert.ok(!must.some((sequence) => after.includes(sequence)), 'a job was not cancelled')
      const row = table.find(agent, job.id)
      if (row !== NONE && !rows.hasOnlyId(row)) assert.equal(table.tenantOf(row), tenant)
    }
    return admission === Admission.skipped || cancelled.length > 0
  }
}

/** Call after a job has been granted `uses`. */
function checkBudgets({ usage, family }: JobTable, row: number, uses: Amounts): void {
  for (let at = row; at !== NONE; at = family.parentOf(at)) {
    const inFlight = [at, ...family.descendantsOf(at)]
      .flatMap((one) => [...(usage.estimates.get(one)?.values() ?? [])])
      .flatMap((estimate) => estimate.uses)
    for (const [resource, amount] of uses) {
      const counted = amount === 0 ? [] : inFlight.filter(([name]) => name === resource)
      const total = counted.reduce((sum, [, more]) => sum + more, usage.total.get(at)?.get(resource) ?? 0)
      assert.ok(total <= (usage.budgets.get(at)?.get(resource) ?? Infinity) + 1e-9, 'a budget was exceeded')
    }
  }
}

describe('JobTable', () => {
  it('keeps its invariants, and continues from a snapshot exactly like the original [slow]', () => {
    const id = fc.constantFrom(...IDS)
    const key = fc.constantFrom(undefined, 'x', 'y')
    const step = fc.oneof(
      fc.record({
        id,
        type: fc.nat(1),
        key,
        delay: fc.constantFrom(0, 0, 50, 200),
        parent: fc.option(id, { freq: 2 })
      }),
      fc.record({ id, kind: fc.constant('step' as const), amount: fc.nat(1) }),
      fc.record({ id, kind: fc.constantFrom(...UPDATE_KINDS), amount: fc.nat(60) })
    )
    const commandChanges = fc.tuple(fc.array(step, { maxLength: 4 }), fc.array(waitChange, { maxLength: 3 }))
    const commands = fc.array(commandChanges, { minLength: 40, maxLength: 80 })
    const restoredWith = new Set<string>()
    const property = fc.property(commands, fc.nat(40), fc.nat(15), (steps, upgradeAt, commandsOfVersion2) => {
      const table = new JobTable()
      let restored = new JobTable()
      for (const [i, [changes, waitChanges]] of steps.entries()) {
        const hasWaits = i >= upgradeAt + commandsOfVersion2
        const isOld = (one: (typeof changes)[number]) =>
          'kind' in one ? UPDATE_KINDS.indexOf(one.kind) < 8 : !one.parent
        const items = changes
          .filter((one) => i >= upgradeAt || isOld(one))
          .filter(
            (one) => hasWaits || !('kind' in one) || UPDATE_KINDS.indexOf(one.kind) < UPDATE_KINDS.indexOf('notified')
          )
          .map((one) =>
            'kind' in one
              ? update(table, one.id, one.kind, one.amount)
              : submission(one.id, one.type, one.key, one.delay, one.parent ? parentIn(table, one.parent) : undefined)
          )
        if (hasWaits) items.push(...waitChanges.map((one) => waitUpdate(table, 20 * i, one)))
        const own = i < upgradeAt ? 1 : !hasWaits ? 2 : i < upgradeAt + commandsOfVersion2 + 3 ? 3 : version
        const command = { version: own, time: 20 * i, limits, items }
        const before = rowsOf(table).filter((row) => !table.isFinished(row) && !table.family.parents.has(row)).length
        const results = table.apply(command, i + 1)
        assert.deepEqual(restored.apply(command, i + 1), results)
        assert.ok(table.backlog >= before - items.length, 'an unfinished job was dropped')
        checkInvariants(table)
        if (i % 7 !== 0 || !table.isCurrent) continue
        restored = decodeTable(snapshotOf(restored)).table
        assert.deepEqual(waitsOf(restored), waitsOf(table))
        for (const [name, byJob] of Object.entries(waitsOf(restored))) if (byJob.size > 0) restoredWith.add(name)
      }
      checkInvariants(restored)
      assert.deepEqual(columnsOf(restored), columnsOf(table))
      assert.deepEqual(limitsOf(restored), limitsOf(table))
      assert.deepEqual([...restored.progress.values()], [...table.progress.values()])
      assert.deepEqual([...restored.steps.values()], [...table.steps.values()])
      const links = (one: JobTable) => [...one.family.parents].flat().map((row) => one.rows.sequence[row])
      assert.deepEqual(links(restored), links(table))
      assert.deepEqual(waitsOf(restored), waitsOf(table))
    })
    fc.assert(property, { seed: 27, numRuns: 150 })
    assert.deepEqual([...restoredWith].sort(), ['inboxes', 'parked', 'undoable', 'undoing'])
  })

  it('keeps its rates, budgets and onKey, and a replica that restores snapshots agrees with it [slow]', () => {
    const change = fc.oneof(
      { arbitrary: sendChange, weight: 4 },
      { arbitrary: usageChange, weight: 8 },
      { arbitrary: limitChange, weight: 1 },
      { arbitrary: waitChange, weight: 1 }
    )
    const changes = fc.array(fc.tuple(change, fc.constantFrom(0, 5, 20, 20, 20, 20, 20, 90)), {
      minLength: 100,
      maxLength: 150
    })
    const seen = new Set<string>()
    const property = fc.property(changes, fc.boolean(), fc.nat(100), (steps, hasRules, upgradeAt) => {
      const table = new JobTable()
      let restored = new JobTable()
      const own = { ...limits, finishedBytes: 3_000, hasRules }
      const calls: number[] = []
      // The first sweep of idle windows is due after a minute.
      let time = 0
      for (const one of [table, restored]) one.apply({ version: 3, time, limits: own, items: [limitSection(CALLS)] }, 1)
      for (const [i, [one, pause]] of steps.entries()) {
        time += i === 80 ? 60_000 : pause
        const item: Command['items'][number] =
          'id' in one
            ? sendWithTerms(table, one)
            : 'settings' in one
              ? limitSection({ ...one, type: one.agent && one.type })
              : 'uses' in one
                ? usageUpdate(table, time, one, i >= upgradeAt)
                : waitUpdate(table, time, one)
        const checkOnKey = item.kind === 'job' ? expectOnKey(table, item, hasRules) : undefined
        const estimate = item.kind === 'spent' ? item.facts?.estimate : undefined
        const row = item.kind === 'spent' ? table.find(item.agent, item.id) : NONE
        const isRepeat = estimate !== undefined && table.usage.isGranted(row, estimate)
        // A leader clears a job only in the command that retries it.
        const items: Command['items'] = item.kind === 'cleared' ? [item, { ...item, kind: 'requeued', ttl: 0 }] : [item]
        const command = { version: i < upgradeAt ? 3 : version, time, limits: own, items }
        const results = table.apply(command, i + 2)
        assert.deepEqual(restored.apply(command, i + 2), results)
        if (checkOnKey?.(results[0]!)) seen.add((item as SubmittedJob).job.terms!.onKey!)
        if (estimate !== undefined && results[0] === UpdateResult.full) seen.add('refusal')
        if (estimate !== undefined && results[0] === UpdateResult.applied && !isRepeat) {
          calls.push(time)
          assert.ok(calls.filter((at) => at > time - CALLS.settings.per).length <= CALLS.settings.rate)
          if (!table.undoing.has(row)) checkBudgets(table, row, estimate.uses)
        }
        checkInvariants(table)
        if (i % 5 !== 0 || !table.isCurrent) continue
        restored = decodeTable(snapshotOf(restored)).table
        for (const stateOf of [limitsOf, waitsOf, columnsOf]) assert.deepEqual(stateOf(restored), stateOf(table))
        for (const [name, state] of Object.entries(limitsOf(restored))) if (state.size > 0) seen.add(name)
      }
      checkInvariants(restored)
      for (const key of table.keys.keys()) {
        const holders = rowsOf(table).filter((row) => table.rows.key[row] === key && !table.isFinished(row))
        assert.deepEqual(table.rivals.rowsOf(key), holders)
      }
    })
    fc.assert(property, { seed: 67, numRuns: 80 })
    assert.deepEqual(seen, new Set([...Object.keys(limitsOf(new JobTable())), 'skip', 'replace', 'restart', 'refusal']))
  })

  it("gives a new job none of the usage of an evicted job's child", () => {
    const table = new JobTable()
    let page = 0
    const own = { ...limits, finishedBytes: 1_500 }
    const apply = (time: number, ...items: Command['items']) =>
      table.apply({ version, time, limits: own, items }, ++page)
    apply(0, submission('1'))
    apply(0, submission('2', 0, undefined, 0, parentIn(table, '1')))
    apply(0, submission('4'))
    apply(0, update(table, '1', 'succeeded'))
    apply(9, update(table, '4', 'succeeded'))
    assert.ok(table.rows.hasOnlyId(table.find('worker', '1')))
    const usage = { key: 's', used: [['tokens', 5]] as const, granted: [], grantedAt: 0, holdMs: 0 }
    apply(9, update(table, '2', 'step', 0, { usage }))
    apply(limits.retention + 1)
    apply(limits.retention + 1, submission('3'))
    assert.equal(table.usage.total.get(table.find('worker', '3')), undefined)
  })

  it('tells a repeated call from a duplicate, and takes no notification beyond its limit or after the job', () => {
    const table = new JobTable()
    let page = 0
    const apply = (...items: Command['items']) => [...table.apply({ version, time: 0, limits, items }, ++page)]
    const notify = (key: string, nonce = 1) => update(table, '1', 'notified', 0, { notification: ['go', key, nonce] })
    const { applied, duplicate, full, ignored } = UpdateResult
    apply(submission('1'))
    apply(...Array.from({ length: MAX_UNREAD.count }, (_, i) => notify(`${i}`)))
    assert.deepEqual(apply(notify('0'), notify('0', 2), notify('new')), [applied, duplicate, full])
    apply(update(table, '1', 'step', 0, { takes: 1 }))
    assert.deepEqual(apply(notify('0', 2), notify('new')), [duplicate, applied])
    checkInvariants(table)
    assert.deepEqual(apply(update(table, '1', 'failed'), notify('late')), [applied, ignored])
    checkInvariants(table)
  })

  it('finds every job while others are added and evicted [slow]', () => {
    const table = new JobTable()
    const roomy = { ...limits, backlog: 10 ** 6, backlogBytes: 2 ** 40, finishedBytes: 0 }
    const ids = Array.from({ length: 20_000 }, (_, i) => `order-${i}`)
    table.apply({ version: 1, time: 0, limits: roomy, items: ids.map((id) => submission(id)) }, 1)
    const finished = ids.filter((_, i) => i % 3 !== 0)
    table.apply({ version: 1, time: 0, limits: roomy, items: finished.map((id) => update(table, id, 'succeeded')) }, 2)
    table.upgrade(version, 0)
    const snapshot = snapshotOf(table)
    for (const one of [table, decodeTable(snapshot).table]) {
      const found = ids.filter((id) => one.find('worker', id) !== NONE)
      assert.deepEqual(
        found,
        ids.filter((id, i) => i % 3 === 0 || id === finished.at(-1))
      )
    }
    assert.ok(snapshot.length < 28 * table.rows.size, `${snapshot.length / table.rows.size} bytes per job`)
  })

  it('lets successes evict each other, and not the failed jobs', () => {
    const table = new JobTable()
    for (let i = 0; i < 50; i++) {
      table.apply({ version, time: i, limits, items: [submission(`${i}`)] }, 2 * i + 1)
      table.apply(
        { version, time: i, limits, items: [update(table, `${i}`, i === 0 ? 'failed' : 'succeeded')] },
        2 * i + 2
      )
    }
    assert.deepEqual(
      ['0', '1', '49'].map(
        (id) => table.find('worker', id) !== NONE && !table.rows.hasOnlyId(table.find('worker', id))
      ),
      [true, false, true]
    )
  })

  it('takes a repeated step only from the worker that stored the latest', () => {
    const table = new JobTable()
    table.apply({ version, time: 0, limits, items: [submission('1')] }, 1)
    const reports = [
      ['a', 0],
      ['a', 0],
      ['b', 0],
      ['b', 2],
      ['b', 1],
      ['a', 1]
    ] as const
    const items = reports.map(([worker, position]) => ({ ...update(table, '1', 'step', position), worker }))
    assert.deepEqual([...table.apply({ version, time: 0, limits, items }, 2)], [1, 1, 0, 0, 1, 0])
    assert.deepEqual(table.steps.get(table.find('worker', '1'))!.items, [0, 4])
  })

  it('tells a new leader under which keys an aborted step may execute', () => {
    const table = new JobTable()
    const roomy = { ...limits, backlog: 1e6, backlogBytes: 1e9, finishedBytes: 1e9, retention: 1e9 }
    let index = 0
    const apply = (time: number, items: Command['items']) =>
      table.apply({ version, time, limits: roomy, items }, ++index)
    const submit = (time: number, id: string, key = id) => apply(time, [submission(id, 0, key)])
    const end = (time: number, id: string) => apply(time, [update(table, id, 'cancelled')])
    const keys = ['old', 'recent', 'open', 'later']
    const covered = (by: InheritedKeys) => keys.filter((key) => by.covers(table.find('worker', `after ${key}`)))
    for (const key of keys.slice(0, 3)) submit(0, key)
    end(0, 'old')
    end(700_000, 'recent')
    const inherited = new InheritedKeys(table, 1e6)
    submit(1e6, 'later')
    for (const key of keys) submit(1e6, `after ${key}`, key)
    for (const key of ['open', 'later']) {
      end(1e6, key)
      inherited.changed(table.find('worker', key))
    }
    assert.deepEqual(covered(inherited), ['recent', 'open'])

    const many = Array.from({ length: 70_000 }, (_, i) => `job-${i}`)
    apply(1e6, [submission('plain'), ...many.map((id) => submission(id))])
    apply(
      1e6,
      many.map((id) => update(table, id, 'cancelled'))
    )
    const overflowed = new InheritedKeys(table, 1e6)
    assert.deepEqual(covered(overflowed), keys)
    assert.equal(overflowed.covers(table.find('worker', 'plain')), false)
  })

  it('keeps the fingerprint that stored snapshots depend on', () => {
    assert.deepEqual([...fingerprint('worker', 'order-7')], [48571050, 1876230899, 21562037])
    assert.notDeepEqual([...fingerprint('workero', 'rder-7')], [48571050, 1876230899, 21562037])
  })
})
