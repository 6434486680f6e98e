import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { seedTiers } from '../kit/seed-tiers.ts'

const KINDS = [
  'request',
  'stream',
  'message',
  'job',
  'queue group',
  'replicated queue group',
  'at-most-once queue group',
  'pipeline'
] as const
type Kind = (typeof KINDS)[number] | 'at-most-once message'
const FAR = { latency: [80, 88] } as const

interface Layout {
  /** The nodes that are 160 ms away. Node 0 sends, and nodes 1 to 4 work. */
  far?: number[]
  regions?: string[]
  handlerMs?: number
}

/** A simulated mesh whose workers have one slot each. `ran` lists the node of each run. */
async function poolOf(kind: Kind, seed: number, { far = [], regions = [], handlerMs = 0 }: Layout) {
  const isReplicated = kind === 'job' || kind === 'replicated queue group'
  const nodes = [0, 1, 2, 3, 4].map((i) => ({
    logger: false as const,
    ...(regions[i] && { region: regions[i] })
  }))
  const mesh = await createMesh({
    nodes,
    seed,
    latency: [0.1, 1],
    ...(isReplicated && { controlPlane: { voters: [0] }, disks: true })
  })
  for (const i of far) mesh.setLink(i, FAR)
  const ran: number[] = []
  const broken = new Set<number>()
  const handling = { ms: handlerMs }
  const durable = isReplicated ? ({ durable: 'replicated' } as const) : {}
  const delivery = kind.startsWith('at-most-once') ? 'at-most-once' : 'at-least-once'
  const isCall = kind === 'request' || kind === 'stream' || kind === 'pipeline'
  const workers = []
  for (const i of [1, 2, 3, 4]) {
    const handler = async (): Promise<void> => {
      if (broken.has(i)) throw new Error('broken')
      if (handling.ms > 0) await mesh.sleep(handling.ms)
      ran.push(i)
    }
    const stream = async function* () {
      yield await handler()
    }
    const worker = await mesh.run(mesh.nodes[i]!.agent('worker'))
    const one = { concurrency: 1 }
    if (isCall) worker.handle('work', kind === 'stream' ? stream : handler, one)
    else if (!kind.endsWith('queue group')) worker.receive('work', handler, one)
    else await mesh.run(worker.subscribe('work', handler, { queue: 'q', delivery, ...one, ...durable }).ready)
    workers.push(worker)
  }
  const front = await mesh.run(mesh.nodes[0]!.agent('front'))
  await mesh.advance(20_000)
  const options = { type: 'work', timeout: 120_000 }
  const stages = [{ name: 'work', agent: 'worker', concurrency: 64, timeout: 120_000 }]
  const pipeline = kind === 'pipeline' ? await mesh.run(mesh.nodes[0]!.pipeline('line', { stages })) : undefined
  const submit = (): Promise<unknown> => {
    if (pipeline !== undefined) return pipeline.send(0)
    if (kind === 'at-most-once message') return front.send('worker', 0, { type: 'work', delivery })
    if (kind === 'request') return front.request('worker', 0, options)
    if (kind === 'stream') return Array.fromAsync(front.stream('worker', 0, options))
    if (kind === 'message' || kind === 'job') return front.send('worker', 0, { type: 'work', ...durable })
    return front.publish('work', 0, durable)
  }
  /** Submits `size` items at a time, `gap` ms apart. Returns how many ran on each worker, and the time for all. */
  const load = async (bursts: number, size: number, pause = 0, gap = 0) => {
    let ms = 0
    ran.length = 0
    for (let burst = 1; burst <= bursts; burst++) {
      const submitted = Promise.all(
        Array.from({ length: size }, (_, i) => (gap === 0 ? submit() : mesh.sleep(i * gap).then(submit)))
      )
      for (; ran.length < burst * size && ms < 120_000; ms += 10) await mesh.advance(10)
      await mesh.run(submitted)
      await mesh.advance(pause)
    }
    return { counts: [1, 2, 3, 4].map((i) => ran.filter((node) => node === i).length), ms }
  }
  return { mesh, workers, broken, handling, load, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() }
}

function eachSeed(title: string, scenario: (seed: number) => Promise<void>): void {
  for (const { seeds, label } of seedTiers([1, 2, 3], 0))
    it(`${title} ${label}`, async () => {
      for (const seed of seeds) await scenario(seed)
    })
}

for (const kind of KINDS) {
  describe(`the worker for a ${kind}, simulated`, () => {
    eachSeed('is on the LAN, follows a change of path, and is far once the near one has closed', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [3, 4] })
      const { counts } = await pool.load(60, 1, 20)
      assert.ok(counts[0]! >= 15 && counts[1]! >= 15 && counts[0]! + counts[1]! === 60, `${counts}`)
      pool.mesh.setLink(1, FAR)
      await pool.mesh.advance(10_000)
      assert.deepEqual((await pool.load(20, 1, 20)).counts, [0, 20, 0, 0])
      await pool.mesh.run(pool.workers[1]!.close())
      const after = (await pool.load(40, 1, 200)).counts
      assert.deepEqual(after.map(Boolean), [true, false, true, true], `${after}`)
    })

    eachSeed('is in the same region, although another region is nearer', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [1], regions: ['eu', 'eu', 'us', 'us', 'us'] })
      assert.deepEqual((await pool.load(20, 1, 500)).counts, [20, 0, 0, 0])
    })

    eachSeed('is any idle one in a burst of slow calls', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [2, 3, 4], handlerMs: 5_000 })
      for (const size of [4, 12]) {
        const { counts, ms } = await pool.load(1, size, 1_000)
        assert.deepEqual(counts, Array(4).fill(size / 4))
        assert.ok(ms < (size / 4) * 6_000, `${ms} ms`)
      }
    })

    eachSeed('stays near while the queue there is shorter than the detour', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [2, 3, 4], handlerMs: 15 })
      assert.deepEqual((await pool.load(20, 5)).counts, [100, 0, 0, 0])
    })

    if (['request', 'stream', 'pipeline', 'at-most-once queue group'].includes(kind)) return
    eachSeed('is far while the near one fails', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [2, 3, 4] })
      pool.broken.add(1)
      const { counts } = await pool.load(20, 1)
      assert.equal(counts[1]! + counts[2]! + counts[3]!, 20)
    })
  })
}

describe('the worker for an at-most-once message, simulated', () => {
  const poolWith = (seed: number, layout: Layout) => poolOf('at-most-once message', seed, { far: [2, 3, 4], ...layout })
  /** An even share is a quarter. */
  const assertSpread = (counts: number[], total: number): void => {
    assert.equal(counts[0]! + counts[1]! + counts[2]! + counts[3]!, total)
    assert.ok(
      counts.every((count) => count > 0 && count < 0.45 * total),
      `${counts}`
    )
  }

  for (const handlerMs of [0, 15]) {
    eachSeed(`is near for a handler of ${handlerMs} ms, also in bursts`, async (seed) => {
      await using pool = await poolWith(seed, { handlerMs })
      const { counts } = await pool.load(40, 1, 20)
      assert.ok(counts[0]! >= 36, `${counts}`)
      const size = handlerMs === 0 ? 200 : 5
      assert.deepEqual((await pool.load(10, size, 20)).counts, [10 * size, 0, 0, 0])
    })
  }

  eachSeed('is any in a burst of slow messages, and near when they come one at a time', async (seed) => {
    await using pool = await poolWith(seed, { handlerMs: 1_000 })
    for (let burst = 0; burst < 2; burst++) assertSpread((await pool.load(1, 80, 1_000)).counts, 80)
    assert.deepEqual((await pool.load(10, 1, 200)).counts, [10, 0, 0, 0])
  })

  eachSeed('is any once a fast handler has become slow, and near again after that', async (seed) => {
    await using pool = await poolWith(seed, {})
    await pool.load(20, 1, 20)
    pool.handling.ms = 2_000
    assertSpread((await pool.load(1, 80, 0, 50)).counts, 80)
    pool.handling.ms = 0
    await pool.load(60, 1, 100)
    assert.deepEqual((await pool.load(20, 5, 20)).counts, [100, 0, 0, 0])
  })

  eachSeed('is any while the event loop of the near one is blocked', async (seed) => {
    await using pool = await poolWith(seed, {})
    await pool.load(20, 1, 20)
    pool.mesh.pause(1)
    void pool.mesh.sleep(2_000).then(() => pool.mesh.resume(1))
    assertSpread((await pool.load(1, 200, 0, 10)).counts, 200)
  })

  eachSeed('is in the same region until the handler is known to be slow', async (seed) => {
    await using pool = await poolWith(seed, { regions: ['eu', 'eu', 'us', 'us', 'us'], handlerMs: 1_000 })
    assert.deepEqual((await pool.load(1, 10)).counts, [10, 0, 0, 0])
    await pool.load(1, 1, 1_000)
    assertSpread((await pool.load(1, 80)).counts, 80)
  })
})

describe('request handlers without a concurrency limit', () => {
  /** Offers 10 calls a second for 15 s to one near and three far workers. `duration` is given the worker and the time. */
  async function offer(kind: 'request' | 'stream', duration: (worker: number, now: number) => number) {
    const nodes = [0, 1, 2, 3, 4].map(() => ({ logger: false as const }))
    await using mesh = await createMesh({ nodes, latency: [0.1, 1] })
    const calls = [0, 0, 0, 0]
    for (const i of calls.keys()) {
      if (i > 0) mesh.setLink(i + 1, FAR)
      const ask = (): Promise<void> => {
        calls[i]!++
        return mesh.sleep(duration(i, mesh.now))
      }
      const stream = async function* () {
        yield await ask()
      }
      ;(await mesh.nodes[i + 1]!.agent('model')).handle('ask', kind === 'stream' ? stream : ask)
    }
    const caller = await mesh.nodes[0]!.agent('caller')
    await mesh.advance(20_000)
    const times: number[] = []
    for (let n = 0; n < 150; n++) {
      const [from, options] = [mesh.now, { type: 'ask' }]
      const call =
        kind === 'stream' ? Array.fromAsync(caller.stream('model', 0, options)) : caller.request('model', 0, options)
      call.then(() => times.push(mesh.now - from)).catch(() => {})
      await mesh.advance(100)
    }
    await mesh.advance(6_000)
    return { near: calls[0]!, times }
  }

  for (const kind of ['request', 'stream'] as const) {
    it(`spill the ${kind}s that queue behind the near one`, async () => {
      const freeAt = [0, 0, 0, 0]
      const { near, times } = await offer(kind, (i, now) => (freeAt[i] = Math.max(freeAt[i]!, now) + 200) - now)
      assert.equal(times.length, 150)
      assert.ok(Math.max(...times) < 1_500 && near > 40, `${near} stayed near, and one took ${Math.max(...times)} ms`)
    })

    it(`keep slow ${kind}s near while they overlap freely`, async () => {
      let n = 0
      assert.ok((await offer(kind, () => 600 + ((n++ * 137) % 400))).near >= 135)
    })

    it(`send few ${kind}s to a near one that hangs`, async () => {
      assert.ok((await offer(kind, (i) => (i === 0 ? 3_600_000 : 10))).near < 45)
    })
  }
})
