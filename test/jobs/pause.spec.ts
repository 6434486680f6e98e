import assert from 'node:assert/strict'
import { COMMAND_VERSION, MAX_PAUSES, PauseResult } from '../../protocols/replicated-jobs/constants.ts'
import type { Node, NodeEvent, SendOptions } from '../../src/index.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'
import type { Rule } from '../../src/security/authorization/core/types.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

const range = (length: number): number[] => Array.from({ length }, (_, i) => i)

/** Each worker runs one job at a time, for 200 ms. */
async function pauseMesh({ kind = 'handle', voters = 3, workers = 1 } = {}) {
  const kit = await jobsMesh({ voters, workers })
  const { mesh, front, jobs } = kit
  const starts: number[] = []
  const state = { aborts: 0, isBroken: false }
  const work = async ({ data }: { data: number }, { signal }: { signal: AbortSignal }): Promise<void> => {
    starts.push(data)
    await mesh.sleep(200)
    if (signal.aborted) state.aborts++
    if (state.isBroken) throw new Error('the model is down')
  }
  const serve = async (): Promise<void> => {
    for (const node of kit.workers) await node.agent('worker', { [kind]: { work: [work, { concurrency: 1 }] } })
  }
  const send = (count: number, options: (i: number) => SendOptions = () => ({})) =>
    Promise.all(range(count).map((i) => front.send('worker', i, { ...REPLICATED, id: `j${i}`, ...options(i) })))
  const counts = async () => (await jobs.counts())[0]!
  const eventsOf = <K extends NodeEvent['kind']>(wanted: K) =>
    kit.events.filter((event): event is NodeEvent & { kind: K } => event.kind === wanted)
  const assertStill = async (ms: number): Promise<void> => {
    const before = [starts.length, eventsOf('jobs-waiting').length]
    await mesh.advance(ms)
    assert.deepEqual([starts.length, eventsOf('jobs-waiting').length], before)
  }
  return { ...kit, starts, state, serve, send, counts, eventsOf, assertStill }
}

describe('pausing replicated jobs', () => {
  const trials: Record<
    string,
    { kind: string; voters?: number; workers: number; options?: (i: number) => SendOptions }
  > = {
    'queued at a handle handler': { kind: 'handle', workers: 1 },
    'queued at a receive handler': { kind: 'receive', voters: 1, workers: 1 },
    'of a pool': { kind: 'receive', voters: 1, workers: 3 },
    'with keys': { kind: 'handle', voters: 1, workers: 1, options: (i) => ({ key: `k${i % 3}` }) },
    'that are claimed for a handle handler': {
      kind: 'handle',
      workers: 1,
      options: () => ({ delivery: 'exactly-once' })
    },
    'that need a claim in a pool': { kind: 'receive', workers: 2, options: () => ({ delivery: 'exactly-once' }) }
  }
  for (const [title, trial] of Object.entries(trials)) {
    it(`holds the jobs ${title} at no charge, and lets running ones finish`, async () => {
      await using kit = await pauseMesh(trial)
      const { jobs, starts } = kit
      await kit.serve()
      await kit.send(20, trial.options)
      await kit.until(() => starts.length > trial.workers)
      assert.equal(await jobs.pause('worker'), true)
      await kit.assertStill(8_000)
      const { waiting, paused, succeeded } = await kit.counts()
      assert.deepEqual([succeeded, waiting, paused], [starts.length, 20 - starts.length, 20 - starts.length])
      const held = (await jobs.get('worker', 'j19'))!
      assert.deepEqual([held.state, held.paused, held.attempts, held.history], ['waiting', true, 0, []])
      assert.deepEqual(kit.eventsOf('jobs-paused')[0]!.silent, [])

      assert.equal(await jobs.resume('worker'), true)
      await kit.succeeded(20)
      assert.deepEqual(trial.workers === 1 ? starts : starts.toSorted((a, b) => a - b), range(20))
      const done = (await jobs.get('worker', 'j19'))!
      assert.deepEqual([done.attempts, 'paused' in done, kit.state.aborts], [1, false, 0])
    })
  }

  it('returns exactly-once jobs that were claimed in advance, so that they outlast their worker', async () => {
    await using kit = await pauseMesh({ workers: 2 })
    const { mesh, jobs } = kit
    const runs: number[] = []
    const work = async ({ data }: { data: number }): Promise<void> => {
      runs.push(data)
      await mesh.sleep(data === 12 ? 3_000 : 1)
    }
    await mesh.nodes[4]!.agent('worker', { receive: { work: [work, { concurrency: 1 }] } })
    await kit.send(40, () => ({ delivery: 'exactly-once' }))
    await kit.until(() => runs.length === 13)
    await jobs.pause('worker')
    await mesh.advance(4_000)
    assert.equal(runs.length, 13)
    await mesh.crash(4)
    await mesh.nodes[5]!.agent('worker', { receive: { work } })
    await jobs.resume('worker')
    await kit.until(async () => (await kit.counts()).succeeded === 40, 20_000)
    assert.deepEqual(new Set(runs), new Set(range(40)))
    assert.equal(runs.length, 40)
  })

  it('holds a large job that a stopping worker hands back, with its steps', async () => {
    await using kit = await pauseMesh({ voters: 1, workers: 2 })
    const { mesh, jobs } = kit
    const steps: number[] = []
    const work = async ({ data }, ctx): Promise<number> => {
      for (const i of range(5)) await ctx.step('think', () => mesh.sleep(1_000).then(() => steps.push(i)))
      return data.length
    }
    await kit.workers[0]!.agent('worker', { handle: { work } })
    await kit.front.send('worker', new Uint8Array(300_000), { ...REPLICATED, id: 'long' })
    await kit.until(() => steps.length === 1)
    await jobs.pause('worker')
    await kit.workers[1]!.agent('worker', { handle: { work } })
    await mesh.run(kit.workers[0]!.stop())
    await kit.assertStill(6_000)
    assert.deepEqual([steps, (await jobs.get('worker', 'long'))!.paused], [[0, 1], true])
    await jobs.resume('worker')
    assert.deepEqual([await jobs.result('worker', 'long'), steps], [300_000, range(5)])
  })

  it('holds retries and the probes of a failing pool', async () => {
    await using kit = await pauseMesh({ voters: 1, workers: 2 })
    kit.state.isBroken = true
    await kit.serve()
    await kit.send(30)
    await kit.until(() => kit.eventsOf('jobs-waiting').some(({ reason }) => reason === 'failing'))
    await kit.jobs.pause('worker')
    await kit.assertStill(20_000)
    assert.equal((await kit.counts()).paused, 30)
    kit.state.isBroken = false
    await kit.jobs.resume('worker')
    await kit.succeeded(30)
  })

  it('holds the job of a worker that dies, and names that worker if it cannot confirm the pause', async () => {
    await using kit = await pauseMesh({ workers: 2 })
    const { mesh, jobs, starts } = kit
    await kit.serve()
    await kit.send(6)
    await kit.until(() => starts.length >= 4)
    const dead = String(mesh.nodes[4]!.peerId)
    await mesh.crash(4)
    const began = mesh.now
    await jobs.pause('worker')
    assert.ok(mesh.now - began < 2_000)
    const by = { agent: 'worker', type: undefined, by: String(mesh.nodes[3]!.peerId) }
    await kit.assertStill(15_000)
    assert.partialDeepStrictEqual(kit.eventsOf('jobs-paused'), [{ ...by, silent: [dead] }])
    assert.equal((await kit.counts()).running, 0)
    await jobs.resume('worker')
    await kit.succeeded(6)
    assert.partialDeepStrictEqual(kit.eventsOf('jobs-resumed'), [by])
  })

  it('outlasts the leader and a restart of all voters, and needs no job or worker', async () => {
    await using kit = await pauseMesh()
    const { mesh, jobs } = kit
    await jobs.pause('worker', { type: 'work' })
    const pauses = await jobs.pauses()
    await kit.send(3)
    await kit.assertStill(3_000)
    await kit.serve()
    const leader = await kit.leader()
    await mesh.crash(leader)
    await kit.assertStill(5_000)
    await mesh.restart(leader)
    for (const i of [0, 1, 2]) await mesh.crash(i)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    assert.deepEqual(await jobs.pauses({ timeout: 60_000 }), pauses)
    await kit.assertStill(3_000)
    await jobs.resume('worker', { type: 'work' })
    await kit.until(() => kit.starts.length === 3)
    assert.deepEqual(kit.starts, [0, 1, 2])
  })

  it('recalls the jobs that an earlier leader has sent', async () => {
    await using kit = await pauseMesh()
    await kit.serve()
    await kit.send(80)
    await kit.until(() => kit.starts.length > 0)
    await kit.mesh.crash(await kit.leader())
    await kit.jobs.pause('worker')
    await kit.assertStill(8_000)
    assert.ok(kit.starts.length < 70)
    await kit.jobs.resume('worker')
    await kit.until(() => kit.starts.length === 80)
    assert.deepEqual([kit.starts, kit.state.aborts], [range(80), 0])
  })

  it('needs admin on the agent or the control plane, and is shown to the owners of its jobs', async () => {
    await using kit = await pauseMesh({ workers: 2 })
    const [owner, team, admin] = kit.mesh.nodes.slice(3) as [Node, Node, Node]
    const allow = (action: Rule['action'], { peerId }: Node, to: string): Rule => ({
      effect: 'allow',
      action,
      from: String(peerId),
      to
    })
    const rules = kit.mesh.nodes.slice(0, 3).map((voter) => allow('vote', voter, 'control-plane'))
    rules.push(allow('send', owner, 'worker'), allow('admin', team, 'worker'), allow('admin', admin, 'control-plane'))
    for (const node of kit.mesh.nodes) node.authority.use(rules)
    const forbidden = { code: 'ERR_FORBIDDEN', message: /allows "admin" on "\w+" or "control-plane"/ }
    await kit.send(1)
    await assert.rejects(owner.jobs.pause('worker'), forbidden)
    await assert.rejects(team.jobs.pause('other'), forbidden)
    for (const type of ['work', 'secret']) assert.equal(await team.jobs.pause('worker', { type }), true)
    assert.equal(await admin.jobs.pause('other'), true)
    await assert.rejects(owner.jobs.resume('worker'), forbidden)
    const shown = async ({ jobs }: Node) => (await jobs.pauses()).map(({ agent, type }) => type ?? agent)
    assert.deepEqual(await Promise.all([owner, team, admin].map(shown)), [
      ['work'],
      ['secret', 'work'],
      ['other', 'secret', 'work']
    ])
    assert.deepEqual([(await kit.counts()).paused, await team.jobs.counts()], [1, []])
    assert.equal(await admin.jobs.resume('worker'), true)
  })

  it('keeps room for other owners, also after a snapshot', () => {
    const limits = { backlog: 1, backlogBytes: 1, retention: 1, finishedBytes: 1, ttl: 1, progressBytes: 1 }
    let table = new JobTable()
    const set = (agent: string, type: string, owner: string): number | undefined =>
      table.apply({ version: COMMAND_VERSION, time: 7, limits, items: [{ kind: 'pause', agent, type, owner }] }, 1)[0]
    for (const i of range(MAX_PAUSES)) assert.equal(set('busy', `t${i}`, 'heavy'), PauseResult.changed)
    const before = table.pauses.values()
    table = decodeTable(encodeTable({ table, fragments: [] })).table
    assert.deepEqual(table.pauses.values(), before)
    assert.deepEqual([set('more', '', 'heavy'), set('quiet', '', 'light')], [PauseResult.full, PauseResult.changed])
    assert.deepEqual(
      [set('busy', '', ''), set('more', '', 'heavy'), table.pauses.size],
      [PauseResult.changed, PauseResult.changed, 2]
    )
  })

  it('pauses one type or all, and tells watchers and metrics', async () => {
    await using kit = await pauseMesh()
    const { mesh, jobs } = kit
    await kit.send(4, (i) => [{}, { delay: 60_000 }, { type: 'other' }, { priority: 'high' as const }][i]!)
    const seen: unknown[] = []
    const watching = (async () => {
      for await (const update of jobs.watch('worker', 'j0'))
        if (update.kind === 'state') seen.push([update.state, update.job.paused])
    })()
    await mesh.advance(6_000)
    assert.deepEqual(
      [await jobs.pause('worker', { type: 'work' }), await jobs.pause('worker', { type: 'work' })],
      [true, false]
    )
    await kit.until(() => seen.length === 2, 500)
    assert.partialDeepStrictEqual(await kit.counts(), { waiting: 3, scheduled: 1, paused: 3 })
    const { values } = mesh.nodes[await kit.leader()]!.metrics().find(({ name }) => name === 'phoenix_replicated_jobs')!
    const shown = values.filter(({ value }) => value > 0).map(({ labels, value }) => [labels!['state'], value])
    assert.deepEqual(Object.fromEntries(shown), { waiting: 1, paused: 3 })
    await assert.rejects(jobs.result('worker', 'j0', { timeout: 100 }), /still waiting \(paused\)/)

    await jobs.pause('worker')
    assert.deepEqual(
      (await jobs.pauses()).map(({ type }) => type),
      [undefined, 'work']
    )
    await assert.rejects(jobs.resume('worker', { type: 'work' }), { code: 'ERR_CONFLICT', message: /without a type/ })
    assert.deepEqual([await jobs.resume('worker'), await jobs.resume('worker'), await jobs.pauses()], [true, false, []])
    await kit.until(() => seen.length === 3, 500)
    await jobs.pause('worker')
    await kit.until(() => seen.length === 4, 500)
    assert.equal(await jobs.cancel('worker', 'j0'), true)
    await watching
    const [waiting, paused] = [
      ['waiting', undefined],
      ['waiting', true]
    ]
    assert.deepEqual(seen, [waiting, paused, waiting, paused, ['cancelled', undefined]])
    await assert.rejects(jobs.pause('worker', { type: '' }), { code: 'ERR_CONFIG' })
  })
})
