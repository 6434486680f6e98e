import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { numbers } from '../kit/numbers.ts'
import { collect, jobsMesh, progressOf, REPLICATED } from './kit.ts'

/** At 256 kbit/s, the value outlasts every default timeout. */
const [RATE, DELAY, SIZE] = [32_000, 20, 1_000_000]
const SLOW = { bandwidth: RATE, latency: [DELAY, DELAY] } as const
const VALUE = new Uint8Array(randomBytes(SIZE))
const CROSSING_MS = (1_000 * SIZE) / RATE
const SMALL = { ...REPLICATED, type: 'small' } as const

type Kit = Awaited<ReturnType<typeof jobsMesh>>

async function slowDown({ mesh, jobs }: Kit, ...nodes: number[]): Promise<void> {
  await jobs.counts()
  for (const node of nodes) mesh.setLink(node, SLOW)
}

/** Asserts that the work takes no longer than this many crossings of the value. */
async function within<T>(kit: Kit, crossings: number, work: Promise<T>, beside?: () => Promise<void>): Promise<T> {
  const end = kit.mesh.now + 1.2 * crossings * CROSSING_MS + 20 * DELAY
  let isDone = false
  work.finally(() => (isDone = true)).catch(() => {})
  await beside?.()
  await kit.until(() => isDone, end - kit.mesh.now, 200)
  return work
}

async function run({ front, jobs }: Kit, data: unknown, options: { type: string } = REPLICATED): Promise<unknown> {
  return jobs.result('worker', (await front.send('worker', data, options)).id)
}

async function assertSmallJobPasses(kit: Kit): Promise<void> {
  await kit.mesh.advance(CROSSING_MS / 4)
  const from = kit.mesh.now
  assert.equal(await run(kit, null, SMALL), 1)
  assert.ok(kit.mesh.now - from < 4_000 + 20 * DELAY, `a small job took ${kit.mesh.now - from} ms`)
}

describe('replicated jobs on a slow link [slow]', () => {
  for (const [role, node] of [
    ['client', 1],
    ['worker', 2]
  ] as const) {
    it(`carry data and a result once for a slow ${role}, beside small jobs`, async () => {
      await using kit = await jobsMesh({ voters: 1 })
      let runs = 0
      await kit.workers[0]!.agent('worker', { handle: { work: ({ data }) => ++runs && data, small: () => 1 } })
      await slowDown(kit, node)
      const result = await within(kit, 2, run(kit, VALUE), async () => {
        await assertSmallJobPasses(kit)
        await kit.until(() => runs > 0, 2 * CROSSING_MS + 40 * DELAY, 200)
        await assertSmallJobPasses(kit)
      })
      assert.deepEqual([Buffer.compare(result as Uint8Array, VALUE), runs], [0, 1])
    })
  }

  it('store a step once, and load it once for a replay', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    let [runs, draws] = [0, 0]
    const work = async (_, ctx): Promise<number> => {
      const { length } = await ctx.step('draw', () => ++draws && VALUE)
      if (++runs === 1) throw new Error('once')
      return length
    }
    await kit.workers[0]!.agent('worker', { receive: { work } })
    await slowDown(kit, 2)
    assert.deepEqual([await within(kit, 2, run(kit, null)), runs, draws], [SIZE, 2, 1])
  })

  it('stream output from a slow worker to a slow reader', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const work = async function* () {
      for (let i = 0; i < 50; i++) yield VALUE.subarray(0, SIZE / 50)
    }
    await kit.workers[0]!.agent('worker', { handle: { work } })
    await slowDown(kit, 1, 2)
    const { id } = await kit.front.send('worker', null, REPLICATED)
    assert.equal(progressOf(await within(kit, 1.5, collect(kit.jobs.watch('worker', id)))).length, 50)
  })

  it('deliver a large notification before a later small one', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const work = async (_, ctx) => [(await ctx.waitFor('go')).data.length, (await ctx.waitFor('go')).data.length]
    await kit.workers[0]!.agent('worker', { receive: { work } })
    const { id } = await kit.front.send('worker', null, REPLICATED)
    await slowDown(kit, 1, 2)
    const notified = [500_000, 1].map((size) => kit.jobs.notify('worker', id, 'go', VALUE.subarray(0, size)))
    // The worker reads the notification, and then stores it as a step.
    const [lengths] = await within(kit, 1.5, Promise.all([kit.jobs.result('worker', id), ...notified]))
    assert.deepEqual(lengths, [500_000, 1])
  })

  it('let a slow parent pass a value to its child', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    await kit.submitter.agent('child', { receive: { work: ({ data }) => data.length } })
    const work = (_, ctx) => ctx.child('measure', 'child', VALUE, { type: 'work' })
    await kit.workers[0]!.agent('worker', { receive: { work } })
    await slowDown(kit, 2)
    assert.equal(await within(kit, 1, run(kit, null)), SIZE)
  })

  it('keep their order within one type, while another type passes', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const sizes: number[] = []
    const work = ({ data }): void => void sizes.push(data.length)
    await kit.mesh.nodes[0]!.agent('worker', { receive: { work, small: () => 1 } })
    await slowDown(kit, 1)
    const given = [1, SIZE / 2, SIZE / 4, 2]
    const sent = given.map((size) => kit.front.send('worker', VALUE.subarray(0, size), REPLICATED))
    await within(kit, 0.75, Promise.all(sent), () => assertSmallJobPasses(kit))
    await kit.succeeded(5)
    assert.deepEqual(sizes, given)
  })

  it('keep the order of one key across types', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    const types: string[] = []
    const note = ({ type }): void => void types.push(type)
    await kit.mesh.nodes[0]!.agent('worker', { receive: { work: note, small: note } })
    await slowDown(kit, 1)
    const keyed = { ...REPLICATED, key: 'chat' }
    const large = kit.front.send('worker', VALUE.subarray(0, SIZE / 4), keyed)
    await kit.mesh.advance(500)
    await kit.mesh.run(Promise.all([large, kit.front.send('worker', null, { ...keyed, type: 'small' })]))
    await kit.succeeded(2)
    assert.deepEqual(types, ['work', 'small'])
  })

  it('answer more reads than are open at a time', async () => {
    await using kit = await jobsMesh({ voters: 1 })
    await kit.workers[0]!.agent('worker', { handle: { work: () => VALUE.subarray(0, SIZE / 200), small: () => 1 } })
    const { id } = await kit.front.send('worker', null, REPLICATED)
    await kit.succeeded(1)
    await slowDown(kit, 1)
    const reads = Promise.all(numbers(350).map(() => kit.jobs.get('worker', id)))
    await within(kit, 2, reads, () => assertSmallJobPasses(kit))
  })

  it("say how much had been transferred at the caller's timeout", async () => {
    await using kit = await jobsMesh({ voters: 1 })
    await kit.workers[0]!.agent('worker', { handle: { work: () => VALUE } })
    const { id } = await kit.front.send('worker', null, REPLICATED)
    await slowDown(kit, 1)
    const timeout = 5_000
    await assert.rejects(kit.jobs.result('worker', id, { timeout }), /with [1-9]\d+ of \d+ bytes received/)
    await assert.rejects(kit.front.send('worker', VALUE, { ...REPLICATED, timeout }), {
      code: 'ERR_TIMEOUT',
      message: /with [1-9]\d+ of \d+ bytes sent.*may have been stored/
    })
  })

  it('upload only to the leader, and not at all without a quorum', async () => {
    await using kit = await jobsMesh()
    const leader = await kit.leader()
    const front = await kit.workers[0]!.agent('other')
    await slowDown(kit, 4)
    await within(kit, 0.5, front.send('worker', VALUE.subarray(0, SIZE / 2), REPLICATED))
    for (const voter of numbers(3)) if (voter !== leader) kit.mesh.crash(voter)
    await kit.mesh.advance(5_000)
    await assert.rejects(within(kit, 1.3, front.send('worker', VALUE, REPLICATED)), { code: 'ERR_NO_QUORUM' })
  })

  it('wait for a commit between slow voters', async () => {
    await using kit = await jobsMesh()
    let runs = 0
    await kit.workers[0]!.agent('worker', { receive: { work: () => ++runs } })
    const leader = await kit.leader()
    const local = await kit.mesh.nodes[leader]!.agent('local')
    await slowDown(kit, ...numbers(3).filter((voter) => voter !== leader))
    const half = VALUE.subarray(0, SIZE / 2)
    const sent = [kit.front, local].map((from) =>
      from.send('worker', half, { ...REPLICATED, delivery: 'exactly-once' })
    )
    await within(kit, 1, Promise.all(sent))
    await kit.succeeded(2)
    assert.deepEqual([runs, await kit.leader()], [2, leader])
  })

  for (const slow of ['worker', 'voter']) {
    it(`keep their leases with a new leader while a result passes a slow ${slow}`, async () => {
      await using kit = await jobsMesh()
      const gates = [Promise.withResolvers<Uint8Array>(), Promise.withResolvers<Uint8Array>()]
      let runs = 0
      const handle = { work: ({ data }) => ++runs && gates[data]!.promise }
      await kit.workers[0]!.agent('worker', { handle })
      const jobs = await Promise.all([0, 1].map((i) => kit.front.send('worker', i, REPLICATED)))
      await kit.until(() => runs === 2)
      await kit.submitter.agent('worker', { handle })
      const former = await kit.leader()
      kit.mesh.crash(former)
      await kit.mesh.advance(4_000)
      await slowDown(kit, slow === 'worker' ? 4 : 3 - former - (await kit.leader()))
      gates[0]!.resolve(VALUE.subarray(0, SIZE / 2))
      await within(kit, 0.5, kit.jobs.result('worker', jobs[0]!.id))
      gates[1]!.resolve(VALUE.subarray(0, 1))
      await kit.succeeded(2)
      for (const { id } of jobs) assert.equal((await kit.jobs.get('worker', id))!.attempts, 1)
      assert.equal(runs, 2)
    })
  }
})
