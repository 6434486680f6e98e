import assert from 'node:assert/strict'
import type { NodeEvent } from '../../../src/index.ts'
import { collect, jobsMesh, REPLICATED } from '../kit.ts'

const SIMULATION_START = Date.UTC(2026, 0, 1)
const EVERY_5_S = { cron: '*/5 * * * * *', agent: 'report', type: 'work' }

async function scheduleMesh(options: Parameters<typeof jobsMesh>[0] = {}) {
  const kit = await jobsMesh(options)
  const runs: { id: string; time: number; data: unknown }[] = []
  const work = (): Promise<unknown> =>
    kit.workers[0]!.agent('report', {
      receive: ({ id, time, data }) => void runs.push({ id, time: Date.parse(time), data })
    })
  const eventsOf = <K extends NodeEvent['kind']>(wanted: K) =>
    kit.events.filter((event): event is Extract<NodeEvent, { kind: K }> => event.kind === wanted)
  const advanceTo = (time: number): Promise<void> =>
    kit.mesh.advance(Math.max(0, time - SIMULATION_START - kit.mesh.now))
  const gaps = (): number[] => runs.slice(1).map(({ time }, i) => time - runs[i]!.time)
  return { ...kit, runs, work, eventsOf, advanceTo, gaps }
}

describe('schedules', () => {
  it('submit one job per tick until they are deleted', async () => {
    await using kit = await scheduleMesh()
    const { mesh, jobs, runs } = kit
    await kit.work()
    const record = await jobs.schedule('tick', { ...EVERY_5_S, data: { n: 1 }, priority: 'high', key: 'k' })
    const owner = String(mesh.nodes[3]!.peerId)
    const declared = { name: 'tick', ...EVERY_5_S, timezone: 'UTC', overlap: 'skip', owner }
    assert.deepEqual(record, { ...declared, nextAt: record.nextAt, lastAt: undefined, lastJob: undefined })
    await kit.until(() => runs.length === 3)
    const id = `tick@${new Date(record.nextAt!).toISOString().slice(0, 19)}Z`
    assert.deepEqual(runs[0], { id, time: record.nextAt, data: { n: 1 } })
    assert.deepEqual(kit.gaps(), [5_000, 5_000])
    const job = await jobs.get('report', id)
    assert.deepEqual([job!.state, job!.priority, job!.key, job!.owner], ['succeeded', 'high', 'k', owner])
    const last = runs[2]!
    const expected = { ...declared, nextAt: last.time + 5_000, lastAt: last.time, lastJob: last.id }
    assert.deepEqual(await mesh.nodes[4]!.jobs.schedules(), [expected])
    assert.deepEqual([await jobs.unschedule('tick'), await jobs.unschedule('tick')], [true, false])
    await mesh.advance(12_000)
    assert.deepEqual([runs.length, await jobs.schedules()], [3, []])
  })

  it('are not changed by equal declarations of other nodes', async () => {
    await using kit = await scheduleMesh()
    const declare = (i: number) =>
      kit.mesh.nodes[i]!.jobs.schedule('nightly', {
        cron: i % 2 ? '0 2 * * *' : ' 0  2 * * *',
        agent: 'report',
        data: i % 2 ? { a: 1, b: 2 } : { b: 2, a: 1 }
      })
    const records = [...(await Promise.all([0, 1, 2, 3].map(declare))), await declare(4)]
    for (const record of records) assert.deepEqual(record, records[0])
    assert.deepEqual(kit.eventsOf('schedule-replaced'), [])
  })

  it('neither lose nor repeat a tick while old and new replicas declare different definitions [slow]', async () => {
    await using kit = await scheduleMesh()
    const { mesh, runs } = kit
    await kit.work()
    const versions = [
      { ...EVERY_5_S, data: 'old' },
      { ...EVERY_5_S, cron: '0-55/5 * * * * *', data: 'new' }
    ]
    const { nextAt } = await kit.jobs.schedule('tick', versions[0]!)
    // Each round replaces the definition a little earlier or later around a tick.
    for (let round = 0; round < 9; round++) {
      await kit.advanceTo(nextAt! + 5_000 * round - 8 + 2 * round)
      await mesh.nodes[3 + ((round + 1) % 2)]!.jobs.schedule('tick', versions[(round + 1) % 2]!)
    }
    await kit.until(() => runs.length === 10)
    assert.deepEqual(kit.gaps(), Array(9).fill(5_000))
    assert.equal(runs.at(-1)!.data, 'new')
    assert.equal(kit.eventsOf('schedule-replaced').length, 9)
  })

  it('fire each tick once when leaders crash around it [slow]', async () => {
    await using kit = await scheduleMesh()
    const { mesh, jobs } = kit
    const { nextAt } = await jobs.schedule('tick', { ...EVERY_5_S, cron: '*/10 * * * * *', overlap: 'allow' })
    for (let round = 0; round < 5; round++) {
      const leader = await kit.leader()
      await kit.advanceTo(nextAt! + 10_000 * round + round - 1)
      mesh.crash(leader)
      await kit.until(async () => (await collect(jobs.list())).length > round)
      await mesh.restart(leader)
    }
    const ticks = (await collect(jobs.list())).map(({ id }) => Date.parse(id.slice(5)) - nextAt!)
    assert.deepEqual(ticks, [40_000, 30_000, 20_000, 10_000, 0])
    assert.deepEqual(kit.eventsOf('schedule-skipped'), [])
  })

  it('run the latest tick after an outage, and report the others [slow]', async () => {
    await using kit = await scheduleMesh()
    const { mesh, jobs, runs } = kit
    await kit.work()
    const { nextAt } = await jobs.schedule('tick', { ...EVERY_5_S, cron: '*/20 * * * * *' })
    mesh.partition([0], [1], [2, 3, 4])
    await kit.advanceTo(nextAt! + 61_000)
    mesh.heal()
    await kit.until(() => runs.length === 2)
    // A cut-off leader may have proposed the first tick, which then commits late.
    const missed = kit.eventsOf('schedule-missed')[0]!
    assert.deepEqual([missed.name, missed.at], ['tick', nextAt! + 60_000])
    assert.equal(missed.count, (missed.at - missed.since) / 20_000)
    assert.ok(missed.count >= 2)
    assert.deepEqual(
      runs.filter(({ time }) => time >= missed.since && time <= missed.at).map(({ time }) => time),
      [missed.at]
    )
  })

  it('skip ticks while the last job waits for a worker, unless they may overlap [slow]', async () => {
    await using kit = await scheduleMesh()
    const { jobs, runs } = kit
    const { nextAt } = await jobs.schedule('single', EVERY_5_S)
    await jobs.schedule('many', { ...EVERY_5_S, agent: 'other', overlap: 'allow' })
    await kit.until(() => kit.eventsOf('schedule-skipped').length === 3)
    const counts = (await jobs.counts()).map(({ agent, waiting }) => `${agent} ${waiting}`)
    assert.deepEqual(counts, ['other 4', 'report 1'])
    const { name, at, reason, lastJob } = kit.eventsOf('schedule-skipped')[0]!
    assert.deepEqual([name, at, reason], ['single', nextAt! + 5_000, 'overlap'])
    await kit.work()
    await kit.until(() => runs.length === 2)
    assert.deepEqual([runs[0]!.id, kit.gaps()], [lastJob, [20_000]])
  })

  it('replace the waiting job of an earlier definition, and no other job', async () => {
    await using kit = await scheduleMesh({ voters: 1 })
    const { mesh, jobs } = kit
    const runs: unknown[] = []
    const gate = Promise.withResolvers<void>()
    const work = async ({ data }: { data: unknown }): Promise<void> => {
      runs.push(data)
      if (data === 'bad') throw new Error('bad data')
      await gate.promise
    }
    await kit.workers[0]!.agent('report', { handle: { work } })
    const shared = { ...EVERY_5_S, cron: '* * * * * *', key: 'k', retryDelay: 60_000 }
    const declare = async (options: object): Promise<string[]> => {
      await jobs.schedule('tick', { ...shared, ...options })
      await mesh.advance(1_500)
      return (await collect(jobs.list())).map(({ state }) => state)
    }
    assert.deepEqual(await declare({ agent: 'reprot' }), ['waiting'])
    assert.deepEqual(await declare({ agent: 'reprot', timezone: 'Europe/Dublin' }), ['waiting'])
    assert.deepEqual(await declare({ type: 'wrok' }), ['waiting', 'cancelled'])
    assert.deepEqual(await declare({ data: 'bad' }), ['scheduled', 'cancelled', 'cancelled'])
    const running = ['running', 'cancelled', 'cancelled', 'cancelled']
    assert.deepEqual(await declare({ data: 1 }), running)
    assert.deepEqual(await declare({ data: 2 }), running)
    const replaced = kit.eventsOf('schedule-job-replaced').map(({ agent }) => agent)
    assert.deepEqual(replaced, ['reprot', 'report', 'report'])
    gate.resolve()
    await kit.until(() => runs.length === 3)
    assert.deepEqual(runs, ['bad', 1, 2])
  })

  it('report a tick that the full backlog refuses', async () => {
    await using kit = await scheduleMesh({ voters: 1, limits: { jobBacklog: 1 } })
    await kit.front.send('nobody', 1, REPLICATED)
    await kit.jobs.schedule('tick', EVERY_5_S)
    await kit.until(() => kit.eventsOf('schedule-skipped').length > 0)
    assert.equal(kit.eventsOf('schedule-skipped')[0]!.reason, 'backlog-full')
  })

  it('are listed by name, over several pages [slow]', async () => {
    await using kit = await scheduleMesh()
    const names = Array.from({ length: 230 }, (_, i) => `s${(i * 7) % 230}`)
    await Promise.all(names.map((name) => kit.jobs.schedule(name, { cron: '@yearly', agent: 'report' })))
    assert.deepEqual(
      (await kit.jobs.schedules()).map(({ name }) => name),
      names.toSorted()
    )
  })

  it('show their data on request, a page at a time', async () => {
    await using kit = await scheduleMesh({ voters: 1 })
    const values = Array.from({ length: 40 }, (_, i) => [undefined, null, { i }, new Uint8Array(60_000).fill(i)][i % 4])
    await Promise.all(
      values.map((data, i) => kit.jobs.schedule(`s${100 + i}`, { cron: '@yearly', agent: 'report', data }))
    )
    const shown = await kit.jobs.schedules({ data: true })
    assert.deepEqual(
      shown.map(({ data }) => data),
      values
    )
    assert.deepEqual(
      await kit.jobs.schedules(),
      shown.map(({ data: _, ...record }) => record)
    )
  })

  it('run now without moving their ticks, and heed overlap', async () => {
    await using kit = await scheduleMesh()
    const { jobs, runs } = kit
    const yearly = { cron: '@yearly', agent: 'report', type: 'work', data: 1 }
    await assert.rejects(jobs.runSchedule('s'), { code: 'ERR_NO_JOB', message: /no schedule "s"/ })
    const { nextAt } = await jobs.schedule('s', yearly)
    const first = await jobs.runSchedule('s')
    await assert.rejects(jobs.runSchedule('s'), { code: 'ERR_CONFLICT', message: new RegExp(first.id) })
    await jobs.schedule('s', { ...yearly, data: 2 })
    const corrected = await jobs.runSchedule('s')
    assert.equal((await jobs.get('report', first.id))!.state, 'cancelled')
    await jobs.schedule('s', { ...yearly, data: 3, overlap: 'allow' })
    const both = await Promise.all([jobs.runSchedule('s'), jobs.runSchedule('s')])
    assert.equal((await jobs.schedules())[0]!.nextAt, nextAt)
    await kit.work()
    await kit.until(() => runs.length === 3)
    assert.deepEqual(
      runs.map(({ data }) => data),
      [2, 3, 3]
    )
    assert.deepEqual(runs.map(({ id }) => id).sort(), [corrected, ...both].map(({ id }) => id).sort())
  })

  it('run once when the answer is lost', async () => {
    await using kit = await scheduleMesh()
    const { mesh, jobs, runs } = kit
    await kit.work()
    await jobs.schedule('s', { cron: '@yearly', agent: 'report', type: 'work', overlap: 'allow' })
    const leader = await kit.leader()
    mesh.block(leader, 3)
    const running = jobs.runSchedule('s', { timeout: 60_000 })
    await kit.until(() => runs.length === 1)
    await mesh.nodes[4]!.jobs.runSchedule('s')
    await mesh.crash(leader)
    assert.deepEqual(await running, { agent: 'report', id: runs[0]!.id })
    assert.equal((await collect(jobs.list())).length, 2)
  })

  it('store a tick under a pause', async () => {
    await using kit = await scheduleMesh({ voters: 1 })
    await kit.work()
    await kit.jobs.pause('report')
    await kit.jobs.schedule('tick', EVERY_5_S)
    await kit.mesh.advance(11_000)
    assert.deepEqual([kit.runs, (await kit.jobs.counts())[0]!.paused], [[], 1])
    await kit.jobs.resume('report')
    await kit.until(() => kit.runs.length === 1, 500)
  })

  it('refuse invalid declarations', async () => {
    await using kit = await scheduleMesh({ voters: 1 })
    const { jobs } = kit
    const invalid = {
      cron: 'daily',
      timezone: 'Mars/Olympus',
      agent: '',
      overlap: 'queue',
      ttl: -1,
      maxRetries: 0.5,
      sign: true,
      id: 'x'
    }
    for (const [key, value] of Object.entries(invalid))
      await assert.rejects(jobs.schedule('s', { ...EVERY_5_S, [key]: value }), { code: 'ERR_CONFIG', details: { key } })
    await assert.rejects(jobs.schedule('x'.repeat(257), EVERY_5_S), { code: 'ERR_CONFIG', details: { key: 'name' } })
    await assert.rejects(jobs.schedule('s', { ...EVERY_5_S, cron: '0 0 30 2 *' }), {
      code: 'ERR_CONFIG',
      message: /matches no date/
    })
    await assert.rejects(jobs.schedule('s', { ...EVERY_5_S, data: new Uint8Array(65_536) }), {
      code: 'ERR_MESSAGE_TOO_LARGE'
    })
    assert.deepEqual(await jobs.schedules(), [])
  })
})
