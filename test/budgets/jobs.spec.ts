import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { updateOf } from '../../protocols/replicated-jobs/command-codec.ts'
import {
  Admission,
  COMMAND_VERSION,
  MAX_FLOWS,
  MAX_PROGRESS_BYTES,
  POLL_MS
} from '../../protocols/replicated-jobs/constants.ts'
import { SeededRandom } from '../../scripts/simulate/seeded-random.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { NONE } from '../../src/jobs/core/rows.ts'
import { Leadership } from '../../src/jobs/leader/leadership.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from '../jobs/kit.ts'

const KIB = 1_024
const ROOMY = {
  backlog: 1e6,
  backlogBytes: 2 ** 40,
  retention: 1e9,
  finishedBytes: 2 ** 40,
  ttl: 1e9,
  progressBytes: 2 ** 30
}

/** A table that gets one command for each call. */
function tableWith(limits = {}) {
  let table = new JobTable()
  let index = 0
  const value = (bytes: number) => ({ code: 1, data: new Uint8Array(bytes) })
  const apply = (items) => [
    ...table.apply({ version: COMMAND_VERSION, time: ++index, limits: { ...ROOMY, ...limits }, items }, index)
  ]
  const update = (agent, id, kind, bytes = 0, amount = 0) => {
    const sequence = table.rows.sequence[table.find(agent, id)]
    return updateOf({ kind, agent, id, sequence, attempt: 1, worker: 'w', amount, ...value(bytes) })
  }
  const submit = (agent, id, bytes = 0, type = 't') => {
    const job = { id, time: 0, delay: 0, at: 0, ...value(bytes) }
    return apply([{ kind: 'job', owner: 'o', zone: '', attributes: { type, routing: { target: agent } }, job }])[0]
  }
  const report = (agent, id, parts, bytes, first = 0) =>
    apply(Array.from({ length: parts }, (_, i) => update(agent, id, 'progress', bytes, first + i)))
  return {
    submit,
    report,
    run(agent, id, { data = 0, parts = 0, result = 0, end = 'succeeded', setbacks }) {
      submit(agent, id, data)
      report(agent, id, parts, 5)
      apply([{ ...update(agent, id, end, result), setbacks }])
    },
    /** What is left of a job. */
    left(agent, id) {
      const row = table.find(agent, id)
      if (row === NONE || table.rows.hasOnlyId(row)) return row === NONE ? 'nothing' : 'id'
      return table.progress.get(row)?.dropped ? 'record' : 'all'
    },
    restore: () => (table = decodeTable(encodeTable({ table, fragments: [] })).table),
    get table() {
      return table
    }
  }
}

describe('the budgets of replicated jobs', () => {
  /** Each heavy load returns whether its budget has turned it down. */
  const LOADS = {
    'finished bytes, by progress': [{ finishedBytes: 512 * KIB }, (kit, id) => kit.run('heavy', id, { parts: 60 })],
    'finished bytes, by results': [
      { finishedBytes: 512 * KIB },
      (kit, id) => kit.run('heavy', id, { result: 9 * KIB })
    ],
    'finished bytes, by failures': [
      { finishedBytes: 512 * KIB },
      (kit, id) => kit.run('heavy', id, { data: 9 * KIB, end: 'failed' })
    ],
    'the backlog': [{ backlog: 200 }, (kit, id) => kit.submit('heavy', id)],
    'backlog bytes': [{ backlogBytes: 512 * KIB }, (kit, id) => kit.submit('heavy', id, 4 * KIB)],
    'the progress of running jobs': [
      { progressBytes: 256 * KIB, backlogBytes: 512 * KIB },
      (kit, id) =>
        kit.submit('heavy', `${Number(id) % 9}`) < 2 &&
        kit.report('heavy', `${Number(id) % 9}`, 1, 4 * KIB, Math.floor(Number(id) / 9))
    ]
  } as const
  for (const [budget, [limits, load]] of Object.entries(LOADS)) {
    it(`cost a light agent nothing of ${budget}`, () => {
      for (let seed = 1; seed <= 3; seed++) {
        const chance = new SeededRandom(`${seed}`)
        const kit = tableWith(limits)
        const light: string[] = []
        for (let i = 0; i < 600; i++) {
          load(kit, `${i}`)
          if (chance.happens(0.01)) kit.restore()
          if (!chance.happens(0.03)) continue
          light.push(`${i}`)
          kit.run('light', `${i}`, { data: 200, parts: 3, result: 200, end: chance.pick(['succeeded', 'failed']) })
        }
        const heavy = Array.from({ length: 600 }, (_, i) => kit.left('heavy', `${i}`))
        assert.ok(
          heavy.slice(0, 9).includes('record') ||
            heavy.includes('id') ||
            kit.submit('heavy', 'x', 4 * KIB) === Admission.backlogFull,
          'the budget never filled'
        )
        assert.deepEqual(new Set(light.map((id) => kit.left('light', id))), new Set(['all']))
      }
    })
  }

  it('keep room for other agents when one has used up the combinations of agent and type', () => {
    const kit = tableWith()
    for (let i = 0; i < MAX_FLOWS; i++) assert.equal(kit.submit('heavy', `${i}`, 0, `t${i}`), Admission.stored)
    assert.equal(kit.submit('heavy', 'more', 0, 'more'), Admission.tooManyFlows)
    assert.equal(kit.submit('light', 'one'), Admission.stored)
    assert.equal(kit.restore().flows.size, MAX_FLOWS + 1)
  })

  it('evict progress, then records, and ids last, but leave the newest job whole', () => {
    const kit = tableWith({ finishedBytes: 256 * KIB })
    const stages = new Set()
    for (let i = 0; i < 1_500; i++) {
      kit.run('chat', `${i}`, { parts: 40 })
      stages.add(kit.left('chat', '0'))
      assert.equal(kit.left('chat', `${i}`), 'all')
      assert.ok(kit.table.finished.bytes <= 256 * KIB)
    }
    assert.deepEqual([...stages], ['all', 'record', 'id', 'nothing'])
  })

  it('charge a failed job for its history', () => {
    const kit = tableWith({ finishedBytes: 64 * KIB })
    for (const id of 'abcd') kit.run('heavy', id, { end: 'failed', setbacks: { history: 'x'.repeat(20 * KIB) } })
    assert.deepEqual([kit.left('heavy', 'a'), kit.left('heavy', 'b')], ['id', 'all'])
  })

  it("keep room in a submitter's queue for other agents", async () => {
    await using kit = await jobsMesh({ voters: 1, limits: { outboxMessages: 16 } })
    const send = (agent) =>
      kit.front.send(agent, 0, REPLICATED).then(
        ({ status }) => status,
        ({ code }) => code
      )
    const outcomes = await Promise.all([...Array(17).fill('heavy'), 'light'].map(send))
    assert.deepEqual(outcomes.slice(15), ['stored', 'ERR_QUEUE_FULL', 'stored'])
  })

  it('let one result exceed the limit without evicting the jobs of other agents', () => {
    const kit = tableWith({ finishedBytes: 16 * KIB })
    kit.run('light', 'a', {})
    kit.run('heavy', 'a', { result: 99 * KIB })
    kit.run('heavy', 'b', { result: 99 * KIB })
    assert.deepEqual([kit.left('light', 'a'), kit.left('heavy', 'a'), kit.left('heavy', 'b')], ['all', 'id', 'all'])
  })

  it('drop the oldest parts of a job beyond its limit, many at a time', () => {
    const kit = tableWith()
    kit.submit('chat', 'a')
    const dropped = new Set()
    for (let i = 0; i < 100; i++) {
      kit.report('chat', 'a', 1, 2 ** 20, i)
      const progress = kit.table.progress.get(0)!
      assert.ok(progress.bytes <= MAX_PROGRESS_BYTES && progress.dropped + progress.parts.length / 3 === i + 1)
      dropped.add(progress.dropped)
    }
    assert.deepEqual([...dropped], [0, 9, 18, 27, 36, 45])
  })

  it('recognise a duplicate after its result has gone, on every leader, and rerun a failed one', async () => {
    await using kit = await jobsMesh({ limits: { finishedJobBytes: 32 * KIB } })
    const { mesh, front, jobs } = kit
    const runs: string[] = []
    const work = ({ id }) => {
      if (runs.push(id) === 1) throw new Error('declined')
      return 'x'.repeat(2 * KIB)
    }
    await mesh.nodes[4]!.agent('heavy', { handle: { work } })
    await mesh.nodes[4]!.agent('light', { handle: { work: () => 'paid' } })
    const send = (agent, id, options = {}) =>
      front.send(agent, new Uint8Array(id === 'bad' ? 24 * KIB : 1), { ...REPLICATED, id, maxRetries: 0, ...options })
    const run = async (agent, id, options?) =>
      (await send(agent, id, options)) && jobs.result(agent, id).catch(({ code }) => code)
    await run('light', 'order')
    await run('heavy', 'bad')
    await run('heavy', 'bad', { id: 'worse', type: 'work', ttl: 1, delay: 1 })
    await send('heavy', 'bad', { id: 'worst', ttl: 1 })
    for (let i = 0; i < 20; i++) await run('heavy', `${i}`)
    await mesh.crash(await kit.leader())

    const again = await send('heavy', '0')
    assert.deepEqual([again.status, again.state], ['duplicate', 'succeeded'])
    await assert.rejects(jobs.result('heavy', '0'), { code: 'ERR_NO_JOB', message: /deleted to make room/ })
    const listed = await collect(jobs.list({ agent: 'heavy', state: 'succeeded' }))
    assert.ok(listed.every(({ result }) => result.length === 2 * KIB) && listed.length < 20)
    assert.equal((await jobs.counts()).find(({ agent }) => agent === 'heavy')!.succeeded, listed.length)
    assert.equal(await jobs.result('light', 'order'), 'paid')

    assert.equal((await jobs.get('heavy', 'bad'))!.state, 'failed')
    await assert.rejects(jobs.retry('heavy', 'bad'), { code: 'ERR_NO_JOB', message: /rerun: true/ })
    assert.equal((await run('heavy', 'bad', { rerun: true })).length, 2 * KIB)
    assert.deepEqual([runs.filter((id) => id === '0').length, runs.filter((id) => id === 'bad').length], [1, 2])
  })

  it('protect a light agent while a voter is away', async () => {
    await using kit = await jobsMesh({ limits: { finishedJobBytes: 32 * KIB } })
    const { mesh, front } = kit
    for (const name of ['light', 'heavy']) await mesh.nodes[4]!.agent(name, { receive: () => new Uint8Array(4 * KIB) })
    await mesh.crash(((await kit.leader()) + 1) % 3)
    await mesh.advance(60_000)
    const run = (agent, id) => front.send(agent, 0, { ...REPLICATED, id }).then(({ settled }) => settled)
    await run('light', 'order')
    for (let i = 0; i < 12; i++) await run('heavy', `${i}`)
    assert.equal((await kit.jobs.result('light', 'order')).length, 4 * KIB)
  })

  it('tell a watcher how many parts were dropped, and never fail a job for its progress', async () => {
    await using kit = await jobsMesh({ voters: 1, limits: { finishedJobBytes: 64 * KIB, messageBytes: 64 * KIB } })
    const { front, jobs, events } = kit
    const work = (_, ctx) => {
      for (let i = 0; i < 30; i++) ctx.progress('x'.repeat(KIB))
      ctx.progress('x'.repeat(99 * KIB))
      return 'done'
    }
    await kit.workers[0]!.agent('chat', { handle: { work } })
    for (const id of 'abc') await front.send('chat', 0, { ...REPLICATED, id }).then(({ settled }) => settled)
    const [final, ...rest] = await collect(jobs.watch('chat', 'a', { after: 4 }))
    assert.deepEqual([final.skipped, final.job.result, rest], [26, 'done', []])
    const newest = await collect(jobs.watch('chat', 'c'))
    assert.deepEqual([progressOf(newest).length, newest.some((update) => 'skipped' in update)], [30, false])
    assert.equal(events.filter(({ kind }) => kind === 'job-result-dropped').length, 3)
  })

  it('bound the progress that a worker holds for the voters, and number the parts truly [slow]', async () => {
    await using kit = await jobsMesh()
    const part = new Uint8Array(2 ** 20)
    const work = (_, ctx) => {
      for (let number = 1; number <= 70; number++) ctx.progress({ number, part })
    }
    await kit.mesh.nodes[4]!.agent('chat', { handle: { work } })
    await kit.front.send('chat', 0, { ...REPLICATED, id: 'a' }).then(({ settled }) => settled)
    const parts = (await collect(kit.jobs.watch('chat', 'a'))).filter(({ kind }) => kind === 'progress')
    assert.ok(parts[0].skipped > 0 && parts[0].skipped + parts.length === 70)
    assert.ok(parts.every(({ sequence, progress }) => sequence === progress.number))
  })

  it('wake each of many waiters with its own result, sharing the call "wait"', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const served = mock.method(Leadership.prototype, 'serve')
    using _ = { [Symbol.dispose]: () => served.mock.restore() }
    const ids = Array.from({ length: 600 }, (_, i) => `${i}`)
    await Promise.all(ids.map((id) => front.send('reports', id, { ...REPLICATED, id })))
    const results = Promise.all(ids.slice(1).map((id) => jobs.result('reports', id)))
    const cancelled = assert.rejects(jobs.result('reports', '0'), { code: 'ERR_ABORTED' })
    await assert.rejects(jobs.result('reports', '1', { timeout: 1.5 * POLL_MS }), { code: 'ERR_TIMEOUT' })
    served.mock.resetCalls()
    await mesh.advance(POLL_MS)
    const start = mesh.now
    await jobs.cancel('reports', '0')
    await cancelled
    assert.ok(mesh.now - start < 200, `${mesh.now - start} ms`)
    assert.ok(served.mock.callCount() < 12, `${served.mock.callCount()} calls`)
    await mesh.crash(await kit.leader())
    await mesh.nodes[4]!.agent('reports', { handle: { work: [({ data }) => data, { concurrency: 100 }] } })
    assert.deepEqual(await results, ids.slice(1))
  })
})

describe('the budget for steps [slow]', () => {
  it('refuses the agent that fills it, and no other', async function () {
    this.timeout(120_000)
    await using kit = await jobsMesh({ limits: { jobBacklogBytes: 2 ** 20 } })
    const { mesh, front, jobs, until } = kit
    const work = async ({ data: [steps, bytes] }, ctx) => {
      for (let i = 0; i < steps; i++) await ctx.step('page', () => new Uint8Array(bytes))
      return steps > 1 ? ctx.postpone(3_600_000) : 'done'
    }
    for (const name of ['heavy', 'light']) await mesh.nodes[4]!.agent(name, { receive: { work } })
    const run = (agent, id, data) => front.send(agent, data, { ...REPLICATED, id, maxRetries: 0 })
    await run('heavy', 'fills', [6, 10 * 2 ** 20])
    await until(async () => (await jobs.get('heavy', 'fills'))?.state === 'scheduled')
    await assert.rejects((await run('heavy', 'more', [1, 5 * 2 ** 20])).settled, { code: 'ERR_QUEUE_FULL' })
    await (await run('light', 'fits', [1, 5 * 2 ** 20])).settled
    await jobs.cancel('heavy', 'fills')
    await jobs.retry('heavy', 'more')
    assert.equal(await jobs.result('heavy', 'more'), 'done')
  })
})
