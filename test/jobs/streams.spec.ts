import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { decodeWaits } from '../../protocols/replicated-jobs/call-codec.ts'
import { CallChannel } from '../../src/consensus/paged/call-channel.ts'
import { Replica } from '../../src/consensus/replica/replica.ts'
import type { Context } from '../../src/index.ts'
import { numbers } from '../kit/numbers.ts'
import { jobsMesh, REPLICATED } from './kit.ts'

/** Equal work takes equal virtual time, so any difference is a wait. */
async function steadyMesh() {
  const kit = await jobsMesh({ conditions: { latency: [1, 1], fragmentation: 0 } })
  for (const voter of [0, 1, 2]) kit.mesh.disk(voter).syncLatency = [1, 1]
  return kit
}

type Kit = Awaited<ReturnType<typeof steadyMesh>>

/** Starts jobs that run until the test ends. Each token is the time of its report, and `delays` has its way from there. */
async function streams(kit: Kit, count: number) {
  const contexts: Context[] = []
  const work = ({ data }: { data: number }, ctx: Context) => new Promise(() => (contexts[data] = ctx))
  await kit.workers[0]!.agent('worker', { receive: { work: [work, { concurrency: count }] } })
  const delays = numbers(count).map((): number[] => [])
  const follow = async (i: number) => {
    const { id } = await kit.front.send('worker', i, REPLICATED)
    for await (const update of kit.jobs.watch('worker', id))
      if (update.kind === 'progress') delays[i]!.push(kit.mesh.now - update.progress)
  }
  for (const i of numbers(count)) follow(i).catch(() => {})
  await kit.until(() => contexts.filter(Boolean).length === count)
  await kit.mesh.advance(500)
  /** The first `active` jobs report 50 tokens a second, at evenly spread times. */
  const run = async (tokens: number, active = count) => {
    for (let ms = 0; ms < 20 * tokens; ms++) {
      for (let i = ms % 20; i < active; i += 20) contexts[i]!.progress(kit.mesh.now)
      await kit.mesh.advance(1)
    }
  }
  return { delays, run }
}

describe('jobs that stream at the same time', () => {
  afterEach(() => mock.reset())

  it('share their commits and calls', async () => {
    await using kit = await steadyMesh()
    const { delays, run } = await streams(kit, 100)
    await run(5)
    const calls = mock.method(CallChannel.prototype, 'call').mock
    const commits = mock.method(Replica.prototype, 'propose').mock
    await run(25)
    assert.ok(commits.callCount() <= 25, `${commits.callCount()} commits`)
    assert.ok(calls.callCount() <= 100, `${calls.callCount()} calls`)
    await kit.mesh.advance(100)
    assert.deepEqual(new Set(delays.map(({ length }) => length)), new Set([30]))
    assert.ok(Math.max(...delays.flat()) < 60)
  })

  it('neither delay nor burden the last one, once the others are quiet', async () => {
    await using kit = await steadyMesh()
    const { delays, run } = await streams(kit, 40)
    await run(5, 1)
    const alone = Math.max(...delays[0]!.splice(0))
    await run(5)
    await run(5, 1)
    await kit.mesh.advance(100)
    delays[0]!.length = 0
    const calls = mock.method(CallChannel.prototype, 'call').mock
    await run(10, 1)
    assert.equal(delays[0]!.length, 10)
    assert.ok(Math.max(...delays[0]!) < alone + 0.5 && alone < 10, `${delays[0]} ms, and ${alone} ms before`)
    const shared = calls.calls.filter(({ arguments: [, { op }] }) => op === 'follow')
    assert.deepEqual(
      shared.map(({ arguments: [, , body] }) => decodeWaits(body).length),
      []
    )
  })

  it('do not delay the steps, the outcome or the fast generator of another job', async () => {
    await using kit = await steadyMesh()
    const { run } = await streams(kit, 100)
    const work = async function* (_: unknown, ctx: Context) {
      for (const name of 'abcde') await ctx.step(name, () => ctx.progress(name))
      yield* numbers(1_000)
    }
    await kit.workers[0]!.agent('quick', { handle: { work } })
    const duration = async () => {
      const from = kit.mesh.now
      await kit.jobs.result('quick', (await kit.front.send('quick', 0, REPLICATED)).id)
      return kit.mesh.now - from
    }
    await duration()
    const quiet = await duration()
    await run(5)
    const [busy] = await Promise.all([duration(), run(25)])
    assert.ok(busy < quiet + 30, `${busy} ms, and ${quiet} ms without streams`)
  })
})
