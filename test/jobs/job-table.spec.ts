import assert from 'node:assert/strict'
import fc from 'fast-check'
import { type Command, type Parent, UPDATE_KINDS } from '../../protocols/replicated-jobs/messages.ts'
import { fingerprint } from '../../src/jobs/core/id-index.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { NONE, Status } from '../../src/jobs/core/rows.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'

const limits = { backlog: 12, backlogBytes: 2 ** 20, retention: 400, finishedBytes: 6_000, ttl: 1_000 }
const attributesOf = (target: string) => ['a', 'b'].map((type) => ({ source: 's', type, routing: { target } }))
const attributes = { worker: attributesOf('worker'), other: attributesOf('other') }
const agentOf = (id: string) => (/^1[0-5]$/.test(id) ? 'other' : 'worker')
const value = { code: 1, data: new Uint8Array(3) }
const snapshotOf = (table: JobTable) => encodeTable({ table, fragments: [] })

function submission(id: string, type = 0, key?: string, delay = 0, parent?: Parent): Command['items'][number] {
  const job = { id, time: 0, delay, at: 0, ttl: undefined, key, extra: undefined, parent, ...value }
  return { kind: 'job', owner: 'o', zone: '', attributes: attributes[agentOf(id)][type]!, job }
}

function update(
  table: JobTable,
  id: string,
  kind: (typeof UPDATE_KINDS)[number],
  amount = 0
): Command['items'][number] {
  const sequence = table.rows.sequence[table.find(agentOf(id), id)] ?? 0
  return { kind, agent: agentOf(id), id, sequence, attempt: 1, worker: 'w', amount, setbacks: undefined, ...value }
}

function parentIn(table: JobTable, id: string): Parent {
  return { agent: agentOf(id), id, sequence: table.rows.sequence[table.find(agentOf(id), id)] ?? 0, attempt: 1 }
}

function rowsOf(table: JobTable): number[] {
  const rows: number[] = []
  for (let row = table.rows.oldest; row !== NONE; row = table.rows.newer[row]!) rows.push(row)
  return rows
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
  assert.equal(table.stepBytes.total, sum(unfinished.map((row) => table.steps.get(row)?.bytes ?? 0)))
  for (const linked of [...table.family.parents].flat()) assert.ok(rows.includes(linked))
  assert.equal(table.progressBytes, sum(unfinished.map((row) => table.progress.get(row)?.bytes ?? 0)))
  for (const total of ['backlog', 'backlogBytes', 'progressBytes'] as const)
    assert.equal(sum(Array.from(table.agents.values(), (usage) => usage[total])), table[total])
  const records = rows.filter((row) => !table.rows.hasOnlyId(row))
  const steps = [...table.steps.values()].flatMap(({ pages }) => pages)
  const references = [...records.flatMap((row) => [page[row]!, updatePage[row]!]), ...parts, ...steps].filter(Boolean)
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
    const id = fc.integer({ min: 0, max: 15 }).map(String)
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
    const commands = fc.array(fc.array(step, { maxLength: 4 }), { minLength: 40, maxLength: 80 })
    const property = fc.property(commands, fc.nat(90), (steps, upgradeAt) => {
      const table = new JobTable()
      let restored = new JobTable()
      for (const [i, changes] of steps.entries()) {
        const isOld = (one: (typeof changes)[number]) =>
          'kind' in one ? UPDATE_KINDS.indexOf(one.kind) < 8 : !one.parent
        const items = changes
          .filter((one) => i >= upgradeAt || isOld(one))
          .map((one) =>
            'kind' in one
              ? update(table, one.id, one.kind, one.amount)
              : submission(one.id, one.type, one.key, one.delay, one.parent ? parentIn(table, one.parent) : undefined)
          )
        const command = { time: 20 * i, limits: i < upgradeAt ? limits : { ...limits, progressBytes: 2_000 }, items }
        const before = rowsOf(table).filter((row) => !table.isFinished(row) && !table.family.parents.has(row)).length
        const results = table.apply(command, i + 1)
        assert.deepEqual(restored.apply(command, i + 1), results)
        assert.ok(table.backlog >= before - items.length, 'an unfinished job was dropped')
        checkInvariants(table)
        if (i % 7 === 0) restored = decodeTable(snapshotOf(restored)).table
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
    })
    fc.assert(property, { seed: 27, numRuns: 150 })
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
