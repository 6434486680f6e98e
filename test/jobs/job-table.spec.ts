import assert from 'node:assert/strict'
import fc from 'fast-check'
import { MAX_UNREAD, NEVER, UpdateResult } from '../../protocols/replicated-jobs/constants.ts'
import { type Command, type Parent, type Setbacks, UPDATE_KINDS } from '../../protocols/replicated-jobs/messages.ts'
import { fingerprint } from '../../src/jobs/core/id-index.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { NONE, Status } from '../../src/jobs/core/rows.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'

const limits = { backlog: 12, backlogBytes: 2 ** 20, retention: 400, finishedBytes: 6_000, ttl: 1_000 }
const attributesOf = (target: string) => ['a', 'b'].map((type) => ({ source: 's', type, routing: { target } }))
const attributes = { worker: attributesOf('worker'), other: attributesOf('other') }
const IDS = Array.from({ length: 16 }, (_, i) => String(i))
const agentOf = (id: string) => (/^1[0-5]$/.test(id) ? 'other' : 'worker')
const value = { code: 1, data: new Uint8Array(3) }
const undo = { outcome: 'failed', skipped: 0, failures: [] } as const
const snapshotOf = (table: JobTable) => encodeTable({ table, fragments: [] })

function submission(id: string, type = 0, key?: string, delay = 0, parent?: Parent): Command['items'][number] {
  const job = { id, time: 0, delay, at: 0, ttl: undefined, key, extra: undefined, parent, ...value }
  return { kind: 'job', owner: 'o', zone: '', attributes: attributes[agentOf(id)][type]!, job }
}

function update(
  table: JobTable,
  id: string,
  kind: (typeof UPDATE_KINDS)[number],
  amount = 0,
  setbacks?: Setbacks
): Command['items'][number] {
  const sequence = table.rows.sequence[table.find(agentOf(id), id)] ?? 0
  return { kind, agent: agentOf(id), id, sequence, attempt: 1, worker: 'w', amount, setbacks, ...value }
}

/** Changes that only version 3 has. They pick their job among the unfinished ones. */
const waitChange = fc.record({
  job: fc.nat(2),
  action: fc.constantFrom('notify', 'notify', 'take', 'park', 'book', 'fail', 'cancel', 'undo', 'end'),
  number: fc.nat(3),
  flag: fc.boolean()
})

function waitUpdate(
  table: JobTable,
  time: number,
  change: typeof waitChange extends fc.Arbitrary<infer T> ? T : never
) {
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

function rowsOf(table: JobTable): number[] {
  const rows: number[] = []
  for (let row = table.rows.oldest; row !== NONE; row = table.rows.newer[row]!) rows.push(row)
  return rows
}

/** The state of waits and undo, by sequence number. */
function waitsOf({ rows, inboxes, parked, undoing, steps }: JobTable) {
  const byJob = (byRow: Iterable<readonly [number, unknown]>) =>
    new Map(Array.from(byRow, ([row, value]) => [rows.sequence[row], value]))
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
  for (const flow of table.flows.values()) {
    const own = records.filter((row) => table.flowOf(row) === flow)
    assert.deepEqual(
      flow.counts,
      flow.counts.map((_, i) => own.filter((row) => status[row] === i).length)
    )
    assert.equal(flow.queue.size, own.filter((row) => table.isQueued(row)).length)
  }
}

describe('JobTable', () => {
  it('keeps its invariants, and continues from a snapshot exactly like the original', () => {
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
    const property = fc.property(commands, fc.nat(90), fc.nat(40), (steps, upgradeAt, commandsOfVersion2) => {
      const table = new JobTable()
      let restored = new JobTable()
      for (const [i, [changes, waitChanges]] of steps.entries()) {
        const hasWaits = i >= upgradeAt + commandsOfVersion2
        const isOld = (one: (typeof changes)[number]) =>
          'kind' in one ? UPDATE_KINDS.indexOf(one.kind) < 8 : !one.parent
        const items = changes
          .filter((one) => i >= upgradeAt || isOld(one))
          .filter((one) => hasWaits || !('kind' in one) || one.kind !== 'notified')
          .map((one) =>
            'kind' in one
              ? update(table, one.id, one.kind, one.amount)
              : submission(one.id, one.type, one.key, one.delay, one.parent ? parentIn(table, one.parent) : undefined)
          )
        if (hasWaits) items.push(...waitChanges.map((one) => waitUpdate(table, 20 * i, one)))
        const upgraded = { ...limits, progressBytes: 2_000, ...(hasWaits && { version: 3 }) }
        const command = { time: 20 * i, limits: i < upgradeAt ? limits : upgraded, items }
        const before = rowsOf(table).filter((row) => !table.isFinished(row) && !table.family.parents.has(row)).length
        const results = table.apply(command, i + 1)
        assert.deepEqual(restored.apply(command, i + 1), results)
        assert.ok(table.backlog >= before - items.length, 'an unfinished job was dropped')
        checkInvariants(table)
        if (i % 7 !== 0) continue
        restored = decodeTable(snapshotOf(restored)).table
        assert.deepEqual(waitsOf(restored), waitsOf(table))
        for (const [name, byJob] of Object.entries(waitsOf(restored))) if (byJob.size > 0) restoredWith.add(name)
      }
      checkInvariants(restored)
      const columns = (one: JobTable) =>
        rowsOf(one).map((row) =>
          ['sequence', 'status', 'page', 'item', 'updatePage', 'updateItem', 'bytes', 'dueAt', 'endsAt', 'key'].map(
            (name) => one.rows[name as 'key'][row]
          )
        )
      assert.deepEqual(columns(restored), columns(table))
      assert.deepEqual([...restored.progress.values()], [...table.progress.values()])
      assert.deepEqual([...restored.steps.values()], [...table.steps.values()])
      const links = (one: JobTable) => [...one.family.parents].flat().map((row) => one.rows.sequence[row])
      assert.deepEqual(links(restored), links(table))
      assert.deepEqual(waitsOf(restored), waitsOf(table))
    })
    fc.assert(property, { seed: 27, numRuns: 150 })
    assert.deepEqual([...restoredWith].sort(), ['inboxes', 'parked', 'undoable', 'undoing'])
  })

  it('tells a repeated call from a duplicate, and takes no notification beyond its limit or after the job', () => {
    const table = new JobTable()
    let page = 0
    const apply = (...items: Command['items']) => [
      ...table.apply({ time: 0, limits: { ...limits, progressBytes: 2_000, version: 3 }, items }, ++page)
    ]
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

  it('finds every job while others are added and evicted', () => {
    const table = new JobTable()
    const roomy = { ...limits, backlog: 10 ** 6, backlogBytes: 2 ** 40, finishedBytes: 0 }
    const ids = Array.from({ length: 20_000 }, (_, i) => `order-${i}`)
    table.apply({ time: 0, limits: roomy, items: ids.map((id) => submission(id)) }, 1)
    const finished = ids.filter((_, i) => i % 3 !== 0)
    table.apply({ time: 0, limits: roomy, items: finished.map((id) => update(table, id, 'succeeded')) }, 2)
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
      table.apply({ time: i, limits, items: [submission(`${i}`)] }, 2 * i + 1)
      table.apply({ time: i, limits, items: [update(table, `${i}`, i === 0 ? 'failed' : 'succeeded')] }, 2 * i + 2)
    }
    assert.deepEqual(
      ['0', '1', '49'].map((id) => table.find('worker', id) !== NONE),
      [true, false, true]
    )
  })

  it('takes a repeated step only from the worker that stored the latest', () => {
    const table = new JobTable()
    const upgraded = { ...limits, progressBytes: 2_000 }
    table.apply({ time: 0, limits: upgraded, items: [submission('1')] }, 1)
    const reports = [
      ['a', 0],
      ['a', 0],
      ['b', 0],
      ['b', 2],
      ['b', 1],
      ['a', 1]
    ] as const
    const items = reports.map(([worker, position]) => ({ ...update(table, '1', 'step', position), worker }))
    assert.deepEqual([...table.apply({ time: 0, limits: upgraded, items }, 2)], [1, 1, 0, 0, 1, 0])
    assert.deepEqual(table.steps.get(table.find('worker', '1'))!.items, [0, 4])
  })

  it('keeps the fingerprint that stored snapshots depend on', () => {
    assert.deepEqual([...fingerprint('worker', 'order-7')], [48571050, 1876230899, 21562037])
    assert.notDeepEqual([...fingerprint('workero', 'rder-7')], [48571050, 1876230899, 21562037])
  })
})
