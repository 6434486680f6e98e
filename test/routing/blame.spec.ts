import assert from 'node:assert/strict'
import type { Agent, MeshError, NodeEvent } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const times = <T>(length: number, make: () => T): T[] => Array.from({ length }, make)
const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    ({ code }: MeshError) => code
  )

describe('failures that are not the worker’s', () => {
  let mesh: Mesh
  let events: NodeEvent[]
  let [careless, careful] = [] as Agent[] as [Agent, Agent]
  afterEach(() => mesh.stop())

  /** Node 1 is nearer than node 2, so it gets all the calls of node 0. Each call takes 200 ms. */
  async function start(): Promise<void> {
    const nodes = ['eu', 'eu', 'us'].map((region) => ({ region, logger: false as const }))
    mesh = await createMesh({ nodes, latency: [10, 10], timeout: 120_000 })
    const all: NodeEvent[] = (events = [])
    void Array.fromAsync(mesh.nodes[0]!.events(), (event) => all.push(event))
    for (const i of [1, 2]) {
      const work = (): Promise<number> => mesh.sleep(200).then(() => i)
      const worker = await mesh.nodes[i]!.agent('worker')
      worker.handle('work', work, { concurrency: 1_000 })
      worker.receive('work', async () => void (await work()), { concurrency: 1_000 })
    }
    careless = await mesh.nodes[0]!.agent('careless')
    careful = await mesh.nodes[0]!.agent('careful')
    await mesh.advance(3_000)
  }

  const CARELESS: Record<string, () => Promise<unknown>> = {
    'requests with a short timeout': () => careless.request('worker', 0, { type: 'work', timeout: 50 }),
    'messages with a short timeout': () =>
      careless.send('worker', 0, { type: 'work', guarantee: { timeout: 50, maxRetries: 0 } }),
    'cancelled requests': () => {
      const abort = new AbortController()
      void mesh.sleep(50).then(() => abort.abort())
      return careless.request('worker', 0, { type: 'work', signal: abort.signal })
    },
    'requests of an unknown type': () => careless.request('worker', 0, { type: 'typo' })
  }
  for (const [name, call] of Object.entries(CARELESS)) {
    it(`one caller's ${name} cost the others nothing`, async () => {
      await start()
      for (let round = 0; round < 12; round++) {
        const outcomes = await mesh.run(Promise.all(times(5, () => outcomeOf(call()))))
        assert.ok(!outcomes.includes('ok') && !outcomes.includes('ERR_CONFIG'), String(outcomes))
        await mesh.advance(100)
      }
      assert.deepEqual(
        events.filter((event) => event.kind === 'worker-ejected' || (event.kind === 'circuit-opened' && !event.type)),
        []
      )
      const calls = times(100, () => careful.request('worker', 0, { type: 'work' }))
      await mesh.run(Promise.all(calls), { limit: 400 })
    })
  }

  it('timeouts on a connection that has been replaced leave no circuit open', async () => {
    await start()
    const ask = (): Promise<string> => outcomeOf(careful.request('worker', 0, { type: 'work', key: 'k', timeout: 500 }))
    assert.equal(await mesh.run(ask()), 'ok')
    mesh.partition([0], [1, 2])
    // The failed probes make the circuit stay open for longer than the reconnection takes.
    for (let i = 0; i < 40; i++) {
      void ask()
      await mesh.advance(100)
    }
    assert.ok(events.some(({ kind }) => kind === 'circuit-opened'))
    mesh.heal()
    mesh.changeAddress(0)
    while (events.filter(({ kind }) => kind === 'peer-reconnected').length < 2) await mesh.advance(10)
    assert.deepEqual(await mesh.run(Promise.all(times(5, ask))), Array(5).fill('ok'))
  })
})
