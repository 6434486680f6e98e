import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { seedTiers } from '../kit/seed-tiers.ts'

const KINDS = ['request', 'stream', 'message', 'job', 'queue group', 'replicated queue group'] as const
type Kind = (typeof KINDS)[number]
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
  const durable = isReplicated ? ({ durable: 'replicated' } as const) : {}
  const workers = []
  for (const i of [1, 2, 3, 4]) {
    const handler = async (): Promise<void> => {
      if (broken.has(i)) throw new Error('broken')
      if (handlerMs > 0) await mesh.sleep(handlerMs)
      ran.push(i)
    }
    const stream = async function* () {
      yield await handler()
    }
    const worker = await mesh.run(mesh.nodes[i]!.agent('worker'))
    const one = { concurrency: 1 }
    if (kind === 'request' || kind === 'stream') worker.handle('work', kind === 'stream' ? stream : handler, one)
    else if (kind === 'message' || kind === 'job') worker.receive('work', handler, one)
    else
      await mesh.run(
        worker.subscribe('work', handler, { queue: 'q', delivery: 'at-least-once', ...one, ...durable }).ready
      )
    workers.push(worker)
  }
  const front = await mesh.run(mesh.nodes[0]!.agent('front'))
  await mesh.advance(20_000)
  const options = { type: 'work', timeout: 120_000 }
  const submit = (): Promise<unknown> => {
    if (kind === 'request') return front.request('worker', 0, options)
    if (kind === 'stream') return Array.fromAsync(front.stream('worker', 0, options))
    if (kind === 'message' || kind === 'job') return front.send('worker', 0, { type: 'work', ...durable })
    return front.publish('work', 0, durable)
  }
  /** Submits `size` items at a time, and returns how many ran on each worker, and the time for all. */
  const load = async (bursts: number, size: number, pause = 0) => {
    let ms = 0
    ran.length = 0
    for (let burst = 1; burst <= bursts; burst++) {
      const submitted = Promise.all(Array.from({ length: size }, submit))
      for (; ran.length < burst * size && ms < 120_000; ms += 10) await mesh.advance(10)
      await mesh.run(submitted)
      await mesh.advance(pause)
    }
    return { counts: [1, 2, 3, 4].map((i) => ran.filter((node) => node === i).length), ms }
  }
  return { mesh, workers, broken, load, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() }
}

for (const kind of KINDS) {
  describe(`the worker for a ${kind}, simulated`, () => {
    const eachSeed = (title: string, scenario: (seed: number) => Promise<void>): void => {
      for (const { seeds, label } of seedTiers([1, 2, 3], 0))
        it(`${title} ${label}`, async () => {
          for (const seed of seeds) await scenario(seed)
        })
    }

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

    if (kind === 'request' || kind === 'stream') return
    eachSeed('is far while the near one fails', async (seed) => {
      await using pool = await poolOf(kind, seed, { far: [2, 3, 4] })
      pool.broken.add(1)
      const { counts } = await pool.load(20, 1)
      assert.equal(counts[1]! + counts[2]! + counts[3]!, 20)
    })
  })
}
