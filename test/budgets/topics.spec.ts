import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { MAX_CONSUMERS, MAX_EVICTED_TOPICS, MAX_FINGERPRINTS } from '../../protocols/replicated-topics/constants.ts'
import { SeededRandom } from '../../scripts/simulate/seeded-random.ts'
import type { DeadLetterHeader } from '../../src/delivery/sender/dead-letters/dead-letter-record.ts'
import type { SubscribeOptions } from '../../src/index.ts'
import { fairCuts, sumOf } from '../../src/pubsub/core/fair-cuts.ts'
import { LetterIndex } from '../../src/pubsub/replicated/leader/letter-index.ts'
import { MemoryBudget } from '../../src/pubsub/replicated/leader/memory-budget.ts'
import { gaps, NAMED, REPLICATED, range, SHARED, sorted, topicsMesh } from '../pubsub/replicated/kit.ts'

const BUDGET = 2 ** 20
const LIMITS = { topicBytes: BUDGET }
const AUDIT = { agent: 'reader', name: 'audit', pattern: 'orders.>' }
const WORKERS = { queue: 'workers', pattern: 'orders.>' }
/** Without members, this group has a lag but does not hold the log. */
const PASSIVE = { queue: 'all', delivery: 'at-least-once' } as const
const ORDERS = range(0, 20)
/** It cannot be compressed. */
const NOISE = new Uint8Array(createHash('shake128', { outputLength: 60_000 }).digest())

/** A mesh whose light user has two positions on `orders.>`, and no subscriber yet. */
async function start(limits: object = LIMITS, { voters = 3 } = {}) {
  const kit = await topicsMesh({ voters, limits })
  const { positions } = kit.mesh.nodes[voters]!
  const subscriber = voters + 1
  for (const position of [AUDIT, WORKERS]) await positions.declare(position)
  const noise = (size: number): Uint8Array => NOISE.subarray(0, size)
  const lagOf = async (name: string) =>
    (await Array.fromAsync(positions.list())).find((one) => (one.name ?? one.queue) === name)!.lag
  const losesNothing = async (orders = ORDERS): Promise<void> => {
    assert.equal(await lagOf('audit'), orders.length)
    const readers = [await kit.subscribe(subscriber, NAMED), await kit.subscribe(subscriber, SHARED)]
    await kit.until(() => readers.every(({ got, errors }) => got.length >= orders.length || errors.length > 0))
    for (const { got, errors } of readers) assert.deepEqual([sorted(got as number[]), errors], [orders, []])
  }
  const restartVoters = async (): Promise<void> => {
    for (const i of [0, 1, 2]) {
      await kit.mesh.nodes[i]!.stop()
      await kit.mesh.restart(i)
      await kit.mesh.advance(3_000)
    }
  }
  const visit = async (options: SubscribeOptions) =>
    (await kit.subscribe(subscriber, options, undefined, '>')).subscription.close()
  return { ...kit, visit, subscriber, positions, noise, lagOf, losesNothing, restartVoters }
}

describe('the budgets of replicated topics', () => {
  describe('retention', () => {
    for (const change of ['a small last message', 'a restart of the voters']) {
      it(`charges each topic for its own bytes of a shared call, after ${change}`, async () => {
        await using kit = await start()
        await kit.positions.declare({ queue: 'indexers', pattern: 'files.>' })
        for (const order of ORDERS)
          await Promise.all([kit.publish([order]), kit.publish([kit.noise(45_000)], `files.${order % 4}`)])
        if (change.includes('restart')) await kit.restartVoters()
        else for (const topic of range(0, 4)) await kit.publish(['end'], `files.${topic}`)
        const fill = async (): Promise<void> => {
          for (let i = 0; i < 10; i++) await kit.publish([kit.noise(45_000)], 'files.more')
        }
        await assert.rejects(fill, { code: 'ERR_QUEUE_FULL', message: /--queue indexers/ })
        await kit.publish([20])
        await kit.losesNothing([...ORDERS, 20])
        assert.ok((await kit.lagOf('indexers')) < 30)
      })
    }

    it('evicts a busy topic that nobody reads, also from calls that it shares with a quiet one', async () => {
      await using kit = await start()
      for (const order of ORDERS)
        await Promise.all([
          kit.publish([kit.noise(60_000)], 'telemetry'),
          kit.publish([order]),
          kit.publish([kit.noise(60_000)], 'telemetry')
        ])
      await kit.restartVoters()
      await kit.losesNothing()
    })

    it('evicts from the largest topic that no position holds, and tells only its readers', async () => {
      await using kit = await start(LIMITS, { voters: 1 })
      const readers = [{ durable: true, name: 'all' }, PASSIVE]
      for (const options of readers) await kit.visit(options)
      const filler = kit.noise(50_000)
      for (const order of ORDERS) {
        await kit.publish([order])
        await kit.publish([filler, filler], 'telemetry')
      }
      await kit.mesh.advance(500)
      const lag = await kit.lagOf('all')
      assert.ok(lag >= 36 && lag <= 40, `the log keeps nearly its budget, but has ${lag} publications`)
      await kit.losesNothing()
      for (const options of readers) {
        const { got, errors } = await kit.subscribe(kit.subscriber, options, undefined, '>')
        const missed = (): number => errors.reduce((sum, { details }) => sum + Number(details!['messages']), 0)
        await kit.until(() => got.length === lag && got.length + missed() >= 60)
        assert.deepEqual([got.filter((one) => typeof one === 'number'), got.length + missed()], [ORDERS, 60])
      }
    })

    it('has no gap for a reader that starts after the evictions', async () => {
      await using kit = await start(LIMITS, { voters: 1 })
      await kit.publish(ORDERS)
      const filler = kit.noise(50_000)
      for (const _ of range(0, 30)) await kit.publish([filler], 'telemetry')
      await kit.mesh.advance(500)
      await kit.positions.declare({ ...AUDIT, name: 'late', pattern: '>' }, { from: 'start' })
      const lag = await kit.lagOf('late')
      for (const options of [{ from: 'start' }, { from: 'start', queue: 'new' }, { ...NAMED, name: 'late' }] as const) {
        const { got, errors } = await kit.subscribe(kit.subscriber, options, undefined, '>')
        await kit.until(() => got.length === lag)
        assert.deepEqual(gaps(errors), [])
      }
    })

    it('charges a user with thousands of small topics, and remembers which it has evicted [slow]', async () => {
      await using kit = await start()
      for (const order of ORDERS) await kit.publish([order])
      for (let n = 0; n < 1.5 * MAX_EVICTED_TOPICS; n += 512)
        await Promise.all(range(n, n + 512).map((id) => kit.publish([id], `sensor-${id}`)))
      await kit.losesNothing()
    })

    it('stays nearly full if each publication has its own topic', async () => {
      await using kit = await start({ topicBytes: BUDGET / 4 }, { voters: 1 })
      await kit.visit(PASSIVE)
      let most = 0
      for (const id of range(0, 140)) {
        await kit.publish([id], `sensor.${id}`)
        const lag = await kit.lagOf('all')
        most = Math.max(most, lag)
        assert.ok(lag >= 0.9 * most, `${lag} of ${most} publications are left`)
      }
      assert.ok(most < 140)
    })

    it('cuts exactly the excess, and nothing from a name below its equal share', () => {
      for (const seed of range(0, 50)) {
        const chance = new SeededRandom(`cuts/${seed}`)
        const heavy = range(0, chance.pick([1, 20, 500])).map((n) => [`t.${n}`, 2_000 + chance.below(500)] as const)
        const excess = chance.below(Math.floor(sumOf(heavy) / 2))
        const cuts = fairCuts([['orders', 1_000], ...heavy], excess)
        assert.deepEqual([sumOf(cuts), cuts.get('orders')], [excess, undefined])
      }
    })
  })

  describe("the voters' disks", () => {
    const onSmallDisks = async () => {
      const kit = await start({})
      for (const i of [0, 1, 2]) kit.mesh.disk(i).capacity = 2 ** 22
      await kit.mesh.advance(1_500)
      return kit
    }

    it('do not keep a busy topic behind the unread publications of a quiet one', async () => {
      await using kit = await onSmallDisks()
      for (const order of ORDERS) {
        await Promise.all([kit.publish([order]), kit.publish([kit.noise(40_000)], 'telemetry')])
        for (const _ of range(0, 5)) await kit.publish([kit.noise(40_000)], 'telemetry')
      }
      await kit.losesNothing()
    })

    for (const topicOf of [() => 'telemetry.all', (n: number) => `telemetry.${n}`]) {
      it(`refuse only the topics that fill them, such as ${topicOf(1)}`, async () => {
        await using kit = await onSmallDisks()
        await kit.positions.declare({ queue: 'abandoned', pattern: 'telemetry.>' })
        let n = 0
        const heavy = () => kit.publish([kit.noise(20_000)], topicOf(n++))
        const fill = async (): Promise<never> => {
          for (;;) await heavy()
        }
        await assert.rejects(fill, { code: 'ERR_QUEUE_FULL' })
        for (const order of ORDERS)
          await Promise.all([assert.rejects(heavy, { code: 'ERR_QUEUE_FULL' }), kit.publish([order])])
        await kit.losesNothing()
      })
    }
  })

  it("remember a light agent's ids while a heavy agent exceeds the limit [slow]", async function () {
    this.timeout(120_000)
    await using kit = await start({})
    const sensor = await kit.mesh.nodes[3]!.agent('sensor')
    const publish = (agent: typeof sensor, id: number) => agent.publish('t', 0, { ...REPLICATED, id: String(id) })
    await publish(kit.shop, 0)
    for (let n = 0; n < 1.1 * MAX_FINGERPRINTS; n += 4_000)
      await Promise.all(range(n, n + 4_000).map((id) => publish(sensor, id)))
    kit.mesh.crash(await kit.leader())
    const repeats = [await publish(kit.shop, 0), await publish(sensor, 0), await publish(sensor, 15_000)]
    assert.deepEqual(
      repeats.map(({ duplicate }) => duplicate),
      [true, undefined, true]
    )
  })

  it('have room for the position of a light user after a heavy user has reached the limit [slow]', async () => {
    await using kit = await start({})
    const declare = (n: number) => kit.positions.declare({ queue: `q${n}`, pattern: `telemetry.${n}` })
    for (let n = 2; n < MAX_CONSUMERS; n += 1_000)
      await Promise.all(range(n, Math.min(n + 1_000, MAX_CONSUMERS)).map(declare))
    await assert.rejects(declare(0), { code: 'ERR_OVERLOADED' })
    await kit.subscribe(4, { ...SHARED, queue: 'new' })
    await kit.subscribe(4, { ...NAMED, name: 'new' })
  })

  it('evict the dead letters of a user with many groups before those of a user with one', () => {
    const index = new LetterIndex({ letters: 100, bytes: 1e6 })
    const add = (agent: string, owner: string): DeadLetterHeader[] => {
      index.add({ ...index.next('id', 0), agent, pattern: '>', owners: [owner] } as never, 10)
      return index.evict()
    }
    for (const _ of ORDERS) add('billers', 'light')
    const evicted = range(0, 500).flatMap((n) => add(`group${n}`, 'heavy'))
    assert.deepEqual(new Set(evicted.map(({ owners }) => owners![0])), new Set(['heavy']))
  })

  it("leave a light queue group part of the leader's memory while heavy ones hold all of it", () => {
    const budget = new MemoryBudget(32 * BUDGET)
    const [light, ...heavy] = range(0, 4).map(() => budget.share())
    for (const share of heavy) while (share.room !== 'none') share.add(1_024)
    light!.add(BUDGET)
    assert.equal(light!.room, 'scarce')
  })
})
