import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'

const MIB = 2 ** 20
const range = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i)
const sorted = (...lists: number[][]): number[] => lists.flat().sort((a, b) => a - b)
const forever = (): Promise<void> => new Promise(() => {})
let serial = 0

/** Adds a member that records the numbers that it has finished. */
async function join(mesh: Mesh, node: number, work = (_n: number): unknown => 0, options = {}, pattern = 'jobs.>') {
  const done: number[] = []
  const agent = await mesh.nodes[node]!.agent(`worker-${++serial}`)
  const handle = async ({ data }) => {
    await work(data.n)
    done.push(data.n)
  }
  const subscription = agent.subscribe(pattern, handle, { queue: 'pool', ...options })
  await mesh.run(subscription.ready)
  return { done, subscription }
}

/** Node 0 publishes. */
async function publish(mesh: Mesh, numbers: number[], { size = 0, topic = 'jobs.a', ...options } = {}): Promise<void> {
  const agent = await mesh.nodes[0]!.agent(`planner-${++serial}`)
  for (const n of numbers) await mesh.run(agent.publish(topic, { n, padding: randomBytes(size) }, options))
}

async function vacate(mesh: Mesh, pattern?: string): Promise<void> {
  await (await join(mesh, 1, undefined, {}, pattern)).subscription.close()
  await mesh.advance(1_000)
}

describe('the queue group of a publisher with a disk', () => {
  for (const exit of ['crash', 'stop']) {
    const restart = async (mesh: Mesh): Promise<void> => {
      if (exit === 'crash') mesh.crash(0)
      else await mesh.nodes[0]!.stop()
      await mesh.restart(0)
    }

    it(`keeps a backlog that is larger than the window through a ${exit} [slow]`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      await vacate(mesh)
      await publish(mesh, range(10), { size: 4 * MIB, durable: true })
      await restart(mesh)
      await publish(mesh, [10])
      const { done } = await join(mesh, 1)
      await mesh.advance(10_000)
      assert.deepEqual(done, range(11))
    })

    it(`repeats no finished or dead-lettered work behind an unfinished entry after a ${exit}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      await vacate(mesh, 'jobs.b')
      const runs: number[] = []
      await join(mesh, 1, (n) => runs.push(n) && assert.notEqual(n, 3), {}, 'jobs.a')
      await publish(mesh, [0], { topic: 'jobs.b' })
      await publish(mesh, range(5, 1))
      await mesh.advance(10_000)
      await restart(mesh)
      const { done } = await join(mesh, 1, undefined, {}, 'jobs.b')
      await mesh.advance(10_000)
      assert.deepEqual([done, sorted(runs)], [[0], [1, 2, 3, 3, 3, 3, 4, 5]])
    })
  }

  it('keeps its backlog if members join while the publisher stops', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    await vacate(mesh)
    await publish(mesh, range(3))
    const agent = await mesh.nodes[1]!.agent('newcomer')
    let hasStopped = false
    const stopped = mesh.nodes[0]!.stop().finally(() => (hasStopped = true))
    for (let i = 0; !hasStopped; i++) {
      const member = agent.subscribe(`mail.${i}`, () => {}, { queue: 'pool' })
      await mesh.advance(10)
      void member.close()
    }
    await stopped
    await mesh.restart(0)
    const { done } = await join(mesh, 1)
    await mesh.advance(10_000)
    assert.deepEqual(done, range(3))
  })

  it('waits for the work in flight at a stop, and repeats none of it', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const { done } = await join(mesh, 1, () => mesh.sleep(500))
    await publish(mesh, range(20))
    await mesh.nodes[0]!.stop()
    await mesh.restart(0)
    await mesh.advance(30_000)
    assert.deepEqual(done, range(20))
  })

  it('waits for restored work in flight, although it has published nothing since its restart', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    await vacate(mesh)
    await publish(mesh, range(5))
    await mesh.nodes[0]!.stop()
    await mesh.run((await mesh.restart(0)).ready())
    const { done } = await join(mesh, 1, () => mesh.sleep(2_000))
    await mesh.advance(500)
    await mesh.nodes[0]!.stop()
    await mesh.restart(0)
    await mesh.advance(20_000)
    assert.deepEqual(done, range(5))
  })

  it('keeps the work of a member that dies during the stop', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    await join(mesh, 1, forever)
    await publish(mesh, range(5))
    await mesh.advance(1_000)
    mesh.crash(1, { silent: true })
    await mesh.nodes[0]!.stop({ timeout: 2_000 }).catch(() => {})
    await mesh.restart(0)
    const { done } = await join(mesh, 2)
    await mesh.advance(30_000)
    assert.deepEqual(sorted(done), range(5))
  })

  it('keeps its backlog if the member crashes after the stop', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true })
    await join(mesh, 1, forever)
    await publish(mesh, range(5))
    await mesh.nodes[0]!.stop()
    mesh.crash(1)
    await mesh.restart(0)
    const { done } = await join(mesh, 2)
    await mesh.advance(30_000)
    assert.deepEqual(sorted(done), range(5))
  })

  for (const [count, gaps] of [
    [10, 0],
    [40, 0],
    [400, 1]
  ] as const) {
    it(`reports ${gaps} gaps if it stays away after a stop during ${count} publications`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const events = record(mesh.nodes[1]!.events())
      await join(mesh, 1, () => mesh.sleep(150))
      await publish(mesh, range(count))
      await mesh.advance(1_100)
      await mesh.nodes[0]!.stop()
      await mesh.advance(70_000)
      assert.equal(events.all.filter(({ kind }) => kind === 'subscription-gap').length, gaps)
    })
  }

  it('keeps what its own member has not finished at a stop', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true })
    const first = await join(mesh, 0, (n) => (n < 2 ? 0 : forever()))
    await publish(mesh, range(6))
    await mesh.nodes[0]!.stop({ timeout: 3_000 }).catch(() => {})
    await mesh.restart(0)
    const second = await join(mesh, 0)
    await mesh.advance(3_000)
    assert.deepEqual([first.done, second.done], [range(2), range(4, 2)])
  })
})

describe('a backlog that is larger than the window', () => {
  it('waits in the log, and is handed over at a stop [slow]', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const gate = Promise.withResolvers<void>()
    const members = [await join(mesh, 1, () => gate.promise), await join(mesh, 2, () => gate.promise)]
    await publish(mesh, range(48), { size: MIB, timeout: 0 })
    await mesh.nodes[0]!.stop()
    gate.resolve()
    await mesh.advance(3_000)
    assert.deepEqual(sorted(...members.map(({ done }) => done)), range(48))
  })

  it('does not give a new pattern the publications from before its creation [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await vacate(mesh, 'jobs.a')
    await publish(mesh, range(9), { size: 4 * MIB })
    await publish(mesh, [9], { topic: 'jobs.b' })
    const late = await join(mesh, 1, undefined, {}, 'jobs.b')
    await publish(mesh, [10], { topic: 'jobs.b' })
    const { done } = await join(mesh, 1, undefined, {}, 'jobs.a')
    await mesh.advance(10_000)
    assert.deepEqual([done, late.done], [range(9), [10]])
  })
})

describe('a member that the publisher hears of late', () => {
  for (const [older, newer] of [
    ['jobs.a', 'jobs.a'],
    ['jobs.a', 'jobs.>'],
    ['jobs.>', 'jobs.a'],
    ['jobs.*', '*.a']
  ]) {
    it(`gets what was published since its creation once, with ${older} and then ${newer}`, async () => {
      await using mesh = await createMesh({ nodes: Array(3).fill({ limits: { resumeTimeout: 0 } }) })
      mesh.partition([0], [1, 2])
      await mesh.advance(30_000)
      const members: { done: number[] }[] = []
      for (const [n, pattern] of [older, newer, undefined].entries()) {
        await publish(mesh, [n])
        await mesh.advance(2_000)
        if (pattern !== undefined) members.push(await join(mesh, n + 1, undefined, {}, pattern))
        await mesh.advance(2_000)
      }
      // The publisher meets the newer member first.
      mesh.heal()
      mesh.partition([0, 2], [1])
      await mesh.advance(60_000)
      mesh.heal()
      await mesh.advance(60_000)
      await publish(mesh, [3])
      await mesh.advance(1_000)
      assert.deepEqual(sorted(...members.map(({ done }) => done)), [1, 2, 3])
    })
  }
})

describe('a log that a queue group has filled', () => {
  const options = { limits: { retention: { bytes: MIB } } }
  const size = MIB / 16

  it("fails publish() with the group's name, until the position is deleted", async () => {
    await using mesh = await createMesh({ nodes: [options, {}] })
    const events = record(mesh.nodes[0]!.events())
    await vacate(mesh)
    await assert.rejects(publish(mesh, range(16), { size, timeout: 1_000 }), {
      code: 'ERR_TIMEOUT',
      message: /queue group "pool".*phoenix positions delete 'jobs\.>' --queue pool/u
    })
    await mesh.run(mesh.nodes[1]!.positions.delete({ queue: 'pool', pattern: 'jobs.>' }))
    await publish(mesh, range(32), { size, timeout: 1_000 })
    await mesh.advance(2_000)
    const drops = events.all.flatMap((event) =>
      event.kind === 'queue-dropped' ? [[event.reason, event.messages]] : []
    )
    assert.deepEqual(drops, [['no-members', 12]])
  })

  it('stays free after a deletion by a node that has just joined', async () => {
    await using mesh = await createMesh({ nodes: [options, {}, {}], latency: [5, 10] })
    await vacate(mesh)
    const node = await mesh.restart(2)
    await mesh.run(node.ready())
    await mesh.run(node.positions.delete({ queue: 'pool', pattern: 'jobs.>' }))
    await mesh.advance(10_000)
    await publish(mesh, range(32), { size, timeout: 1_000 })
  })

  it('has room again once a member has worked', async () => {
    await using mesh = await createMesh({ nodes: [options, {}] })
    const { done } = await join(mesh, 1, () => mesh.sleep(100))
    await publish(mesh, range(64), { size })
    await mesh.advance(3_000)
    assert.deepEqual(done, range(64))
  })

  it('is not held by an at-most-once group', async () => {
    await using mesh = await createMesh({ nodes: [options, {}] })
    await join(mesh, 1, forever, { delivery: 'at-most-once' })
    await publish(mesh, range(64), { size, timeout: 1_000 })
  })
})

describe('a publisher that ends before it has joined', () => {
  for (const hasMember of [false, true]) {
    it(`gives a queue group its durable publications once, after a later join (own member: ${hasMember})`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const got: unknown[] = []
      const join = async (i: number) =>
        (await mesh.nodes[i]!.agent('worker')).subscribe('orders', ({ data }) => void got.push(data), { queue: 'pool' })
      await (await mesh.nodes[1]!.agent('shop')).publish('orders', 'before the group', { durable: true })
      await mesh.nodes[1]!.stop()
      await (await join(0)).ready
      mesh.partition([0], [1])
      for (const data of ['first', 'second']) {
        const node = await mesh.restart(1)
        await (await node.agent('shop')).publish('orders', data, { durable: true })
        if (hasMember) await join(1)
        await mesh.advance(100)
        await node.stop()
      }
      mesh.heal()
      for (let run = 0; run < 2; run++) {
        const node = await mesh.restart(1)
        await node.ready()
        await mesh.advance(3_000)
        await node.stop()
        assert.deepEqual(got.toSorted(), ['first', 'second'])
      }
    })
  }
})

describe('a stopping publisher with a disk', () => {
  for (const [count, isFinished] of [
    [100, true],
    [600, false]
  ] as const) {
    it(`serves a working member for half of its timeout, and repeats nothing (${count} publications)`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      const got: number[] = []
      const work = ({ data }: { data: number }) => mesh.sleep(50).then(() => void got.push(data))
      await (await mesh.nodes[0]!.agent('worker')).subscribe('orders', work, { queue: 'pool' }).ready
      const shop = await mesh.nodes[1]!.agent('shop')
      await Promise.all(range(count).map((data) => shop.publish('orders', data, { durable: true })))
      await mesh.nodes[1]!.stop()
      assert.deepEqual([got.length >= 100, got.length === count], [true, isFinished])
      await mesh.restart(1)
      await mesh.advance(30_000)
      assert.deepEqual(sorted(got), range(count))
    })
  }
})
