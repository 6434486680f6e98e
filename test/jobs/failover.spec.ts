import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { PageRepair } from '../../src/consensus/paged/page-repair.ts'
import type { Receiver } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from './kit.ts'

const EXACTLY_ONCE = { ...REPLICATED, delivery: 'exactly-once' } as const

describe('replicated jobs under failures', () => {
  for (const fault of ['crash', 'silent crash', 'partition', 'stop'] as const) {
    it(`does not repeat running or queued jobs after a ${fault} of the leader${fault !== 'crash' ? ' [slow]' : ''}`, async () => {
      await using kit = await jobsMesh({ workers: 2 })
      const { mesh, front, jobs, until } = kit
      const starts: string[] = []
      const work: Receiver = async ({ id, data }, ctx) => {
        starts.push(id)
        for (let i = 0; i < 4; i++) {
          ctx.progress(i)
          await mesh.sleep(data)
          ctx.signal.throwIfAborted()
        }
        return id
      }
      await mesh.nodes[4]!.agent('worker', { receive: [work, { concurrency: 2 }] })
      await mesh.nodes[5]!.agent('worker', { handle: { work: [work, { concurrency: 2 }] } })
      const ids = Array.from({ length: 10 }, (_, i) => `job-${i}`)
      for (const [i, id] of ids.entries()) await front.send('worker', i % 2 ? 5_000 : 100, { ...REPLICATED, id })
      await until(() => starts.length >= 4)
      const leader = await kit.leader()
      if (fault === 'partition')
        mesh.partition(
          [leader],
          [0, 1, 2, 3, 4, 5].filter((i) => i !== leader)
        )
      else if (fault === 'stop') await mesh.nodes[leader]!.stop()
      else mesh.crash(leader, { silent: fault === 'silent crash' })
      for (const id of ids) assert.equal(await jobs.result('worker', id), id)
      assert.deepEqual(starts.toSorted(), ids)
      for (const id of ids) {
        const updates = await collect(jobs.watch('worker', id))
        assert.deepEqual(progressOf(updates), [0, 1, 2, 3])
        assert.partialDeepStrictEqual(updates.at(-1), { job: { attempts: 1 } })
      }
    })
  }

  it('keeps outcomes on the worker while all voters are down [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    let starts = 0
    const receive: Receiver = async ({ id }, ctx) => {
      starts++
      await mesh.sleep(1_000)
      return id === 'refused' ? ctx.term('bad input') : 'kept'
    }
    await mesh.nodes[4]!.agent('worker', { receive: [receive, { concurrency: 2 }] })
    for (const id of ['done', 'refused']) await front.send('worker', 1, { ...REPLICATED, id })
    await until(() => starts === 2)
    for (const i of [0, 1, 2]) mesh.crash(i)
    await mesh.advance(60_000)
    for (const i of [0, 1, 2]) await mesh.restart(i)
    assert.equal(await jobs.result('worker', 'done', { timeout: 60_000 }), 'kept')
    await assert.rejects(jobs.result('worker', 'refused'), { code: 'ERR_TERMINATED', message: 'bad input' })
    assert.equal(starts, 2)
  })

  it('adopts the job of a worker that is draining [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const starts: number[] = []
    const host = (i: number) =>
      mesh.nodes[i]!.agent('worker', { receive: () => mesh.sleep(15_000 * starts.push(i)).then(() => i) })
    await host(4)
    const { id } = await front.send('worker', 1, REPLICATED)
    await until(() => starts.length === 1)
    await host(5)
    const stopped = mesh.nodes[4]!.stop()
    await mesh.advance(3_000)
    mesh.crash(await kit.leader())
    await stopped
    assert.deepEqual([await jobs.result('worker', id), starts], [4, [4]])
  })

  it('ignores the result of a superseded attempt [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const starts: number[] = []
    const host = (i: number, ms: number) =>
      mesh.nodes[i]!.agent('worker', { receive: () => starts.push(i) && mesh.sleep(ms).then(() => i) })
    await host(4, 5_000)
    const { id } = await front.send('worker', 1, REPLICATED)
    await until(() => starts.length === 1)
    await host(5, 40_000)
    mesh.partition([4], [0, 1, 2, 3, 5])
    await until(() => starts.length === 2)
    mesh.heal()
    assert.equal(await jobs.result('worker', id), 5)
    await mesh.advance(10_000)
    assert.partialDeepStrictEqual(await jobs.get('worker', id), { result: 5, attempts: 2 })
  })

  it('dispatches later jobs while it waits for a worker that died with the leader [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    const leader = await kit.leader()
    await mesh.nodes[leader]!.agent('worker', { receive: () => new Promise(() => {}) })
    await mesh.run(Promise.all(Array.from({ length: 2_100 }, (_, i) => front.send('worker', i, REPLICATED))))
    mesh.crash(leader)
    const crashedAt = mesh.now
    const ran: [job: number, at: number][] = []
    await mesh.nodes[4]!.agent('worker', { receive: ({ data }) => void ran.push([data, mesh.now - crashedAt]) })
    await until(async () => (await jobs.counts())[0]!.succeeded === 2_100)
    assert.ok(ran[0]![0] >= 2_048 && ran[0]![1] < 3_000, `first: ${ran[0]}`)
    assert.ok(ran.find(([job]) => job === 0)![1] >= 5_000)
    assert.equal(ran.length, 2_100)
  })

  it('holds back no job that was submitted after the leader died', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const leader = await kit.leader()
    await mesh.nodes[leader]!.agent('worker', { receive: () => new Promise(() => {}) })
    await front.send('worker', 1, { ...REPLICATED, id: 'before' })
    await mesh.advance(500)
    mesh.crash(leader)
    await mesh.nodes[4]!.agent('worker', { receive: () => 'done' })
    // One of these may be sent to the dead worker before its death is known.
    const ids = ['after-1', 'after-2', 'after-3']
    await Promise.all(ids.map((id) => front.send('worker', 1, { ...REPLICATED, id })))
    assert.equal(await Promise.any(ids.map((id) => jobs.result('worker', id, { timeout: 1_000 }))), 'done')
    assert.equal((await jobs.get('worker', 'before'))?.state, 'running')
    assert.equal(await jobs.result('worker', 'before'), 'done')
  })

  it('gives up a job that kills its workers, also when they lead [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    let down: number | undefined
    let kills = 0
    const host = (i: number) =>
      mesh.nodes[i]!.agent('worker', {
        receive: async () => {
          await mesh.sleep(200)
          kills++
          mesh.crash((down = i))
        }
      })
    for (const i of [0, 1, 2]) await host(i)
    const { id } = await front.send('worker', 1, REPLICATED)
    await until(async () => {
      const i = down
      down = undefined
      if (i !== undefined) await mesh.restart(i).then(() => host(i))
      return (await jobs.get('worker', id))?.state === 'failed'
    })
    await assert.rejects(jobs.result('worker', id), { code: 'ERR_POISON' })
    assert.equal(kills, 3)
  })

  it('commits an exactly-once job once, although its worker restarts before it can report [slow]', async () => {
    await using kit = await jobsMesh({ workers: 2 })
    const { mesh, front, jobs, until } = kit
    const commits: number[] = []
    const host = (i: number) => {
      const receive: Receiver = async (_, ctx) => {
        if (commits.length === 0) mesh.partition([i], [0, 1, 2, 3, 5])
        await ctx.commit([{ type: 'put', key: 'paid', value: true }])
        return `receipt ${commits.push(i)}`
      }
      return mesh.nodes[i]!.agent('worker', { receive: [receive, { delivery: 'exactly-once' }] })
    }
    await host(4)
    const { id } = await front.send('worker', 1, EXACTLY_ONCE)
    await until(() => commits.length === 1)
    await mesh.advance(100)
    mesh.crash(4)
    mesh.heal()
    mesh.crash(await kit.leader())
    await host(5)
    await mesh.advance(180_000)
    assert.equal((await jobs.get('worker', id))?.state, 'waiting')
    await mesh.restart(4)
    await host(4)
    assert.deepEqual([await jobs.result('worker', id), commits], ['receipt 1', [4]])
  })

  it('does not commit again when a job is cancelled while its worker is cut off, and then retried', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    let commits = 0
    const receive: Receiver = async (_, ctx) => {
      await ctx.commit()
      commits++
      await mesh.sleep(60_000)
    }
    await mesh.nodes[4]!.agent('worker', { receive: [receive, { delivery: 'exactly-once' }] })
    const { id } = await front.send('worker', 1, EXACTLY_ONCE)
    await until(() => commits === 1)
    mesh.partition([4], [0, 1, 2, 3])
    assert.equal(await jobs.cancel('worker', id), true)
    await assert.rejects(jobs.result('worker', id), { code: 'ERR_ABORTED', message: /may have committed/ })
    mesh.heal()
    await mesh.advance(5_000)
    await jobs.retry('worker', id)
    await assert.rejects(jobs.result('worker', id), { code: 'ERR_UNFINISHED', message: /cancelled/ })
    assert.equal(commits, 1)
  })

  it('moves an exactly-once job whose handler threw or whose worker stopped [slow]', async () => {
    await using kit = await jobsMesh({ workers: 3 })
    const { mesh, front, jobs, until } = kit
    const starts: number[] = []
    const host = (i: number, run: () => unknown) =>
      mesh.nodes[i]!.agent('worker', { receive: () => starts.push(i) && run() })
    await host(4, () => assert.fail('broken'))
    const { id } = await front.send('worker', 1, EXACTLY_ONCE)
    await until(() => starts.length === 1)
    await host(5, () => new Promise(() => {}))
    await until(() => starts.length === 2)
    await host(6, () => 'done')
    await mesh.nodes[5]!.stop({ drain: false })
    assert.deepEqual([await jobs.result('worker', id), starts], ['done', [4, 5, 6]])
  })

  it('keeps only the exactly-once job that it had started with a lost worker', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } })
    const { jobs } = mesh.nodes[0]!
    const front = await mesh.nodes[0]!.agent('front')
    await mesh.nodes[1]!.agent('worker', { receive: () => new Promise(() => {}) })
    for (const id of 'abcde') await front.send('worker', 1, { ...EXACTLY_ONCE, id })
    await mesh.advance(3_000)
    mesh.crash(1)
    await mesh.nodes[2]!.agent('worker', { receive: ({ id }) => id })
    for (const id of 'bcde') assert.equal(await jobs.result('worker', id, { timeout: 15_000 }), id)
    assert.equal((await jobs.get('worker', 'a'))?.state, 'waiting')
  })

  it('lets ordinary messages pass an exactly-once job that cannot be claimed [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs, until } = kit
    const ran: string[] = []
    await mesh.nodes[4]!.agent('worker', { receive: ({ id }) => mesh.sleep(1_000 * Number(ran.push(id) === 1)) })
    for (const id of 'abcdef') await front.send('worker', 1, { ...EXACTLY_ONCE, id })
    await until(() => ran.length === 1)
    for (const i of [0, 1, 2]) mesh.crash(i)
    await front.send('worker', 1, { type: 'work', id: 'plain', delivery: 'at-least-once', timeout: 5_000 })
    for (const i of [0, 1, 2]) await mesh.restart(i)
    for (const id of 'abcdef') await jobs.result('worker', id, { timeout: 60_000 })
    assert.deepEqual(ran.toSorted(), [...'abcdef', 'plain'])
  })

  it('charges nothing for restarts of a sole voter that runs the job', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true, controlPlane: { voters: [0] } })
    const front = await mesh.nodes[0]!.agent('front')
    for (const id of 'ab') await front.send('worker', 1, { ...REPLICATED, id, maxRetries: 0 })
    for (let i = 0; i < 5; i++) {
      await mesh.nodes[0]!.agent('worker', { receive: () => new Promise(() => {}) })
      await mesh.advance(3_000)
      await mesh.nodes[0]!.stop({ drain: false })
      await mesh.restart(0)
    }
    const [node] = mesh.nodes
    await node!.agent('worker', { receive: (_, ctx) => ctx.attempt })
    assert.deepEqual([await node!.jobs.result('worker', 'a'), await node!.jobs.result('worker', 'b')], [6, 1])
  })

  it('brings a voter up to date from a snapshot and the pages of the others [slow]', async () => {
    await using kit = await jobsMesh()
    const { mesh, front, jobs } = kit
    const leader = await kit.leader()
    const [behind, other] = [0, 1, 2].filter((i) => i !== leader) as [number, number]
    mesh.crash(behind)
    // In MiB, more than the log keeps.
    const count = 32
    for (let i = 0; i < count; i++)
      await front.send('worker', new Uint8Array(2 ** 20).fill(i), { ...REPLICATED, id: `${i}` })
    const fetch = mock.method(PageRepair.prototype, 'fetch')
    using _ = { [Symbol.dispose]: () => fetch.mock.restore() }
    await mesh.restart(behind)
    await mesh.advance(30_000)
    const stored = [...mesh.snapshot(behind)]
      .filter(([name]) => name.endsWith('.log'))
      .reduce((sum, [, bytes]) => sum + bytes.length, 0)
    assert.ok(fetch.mock.callCount() > 0, 'the log alone brought the voter up to date')
    assert.ok(stored > count * 2 ** 20, `the voter has ${stored} bytes`)
    mesh.crash(other)
    await front.send('worker', Uint8Array.of(count), { ...REPLICATED, id: `${count}` })
    mesh.crash(leader)
    await mesh.restart(other)
    await mesh.nodes[4]!.agent('worker', { receive: ({ data }) => data.at(-1) })
    for (let i = 0; i <= count; i++) assert.equal(await jobs.result('worker', `${i}`), i)
  })
})
