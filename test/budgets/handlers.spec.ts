import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { Agent, HandlerOptions, RequestHandler, SendOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'
import { settlementOf } from '../agent/fixtures.ts'

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n)
const RUN_MS = 100
const type = 'work'

interface Work {
  from: string
  n: number
  padding?: Uint8Array
}
type Call = (from: Agent, data: Work) => Promise<unknown>

const send =
  (options: SendOptions): Call =>
  async (from, data) =>
    from.send('worker', data, { type, ...options })

const CALLS = {
  requests: (from, data) => from.request('worker', data, { type }),
  'patient requests': (from, data) => from.request('worker', data, { type, timeout: 600_000 }),
  'keyed requests': (from, data) => from.request('worker', data, { type, key: `${data.n}`, timeout: 600_000 }),
  streams: (from, data) => Array.fromAsync(from.stream('worker', data, { type })),
  'at-most-once messages': send({ delivery: 'at-most-once' }),
  'at-least-once messages': send({ delivery: 'at-least-once' }),
  'exactly-once messages': send({ delivery: 'exactly-once' }),
  'durable messages': send({ delivery: 'at-least-once', durable: true })
} satisfies Record<string, Call>

/** The nodes of the heavy and the light caller. The handler is on node 0. */
const PLACES = { 'two nodes': [1, 2], 'one node': [1, 1], "the handler's node": [0, 0] } as const

const meshOf = (nodes: number): Promise<Mesh> =>
  createMesh({ nodes, seed: 1, disks: true, latency: [1, 1], fragmentation: 0 })

/** Returns the list of the items that have started. */
async function startWorkers(mesh: Mesh, nodes: number[], options: HandlerOptions = {}): Promise<Work[]> {
  const started: Work[] = []
  const run = async ({ data }: { data: unknown }): Promise<void> => {
    started.push(data as Work)
    await mesh.sleep(RUN_MS)
  }
  for (const i of nodes) {
    const worker = await mesh.nodes[i]!.agent('worker')
    worker.receive(run, options)
    worker.handle(type, run, { concurrency: 1 })
  }
  await mesh.advance(500)
  return started
}

interface Contest {
  heavy: Call
  light?: Call
  place: readonly [number, number]
  count?: number
  bytes?: number
  names?: number
  pool?: boolean
  rounds?: number
  options?: HandlerOptions
}

/** The heavy caller builds a backlog and keeps adding to it. Each pair of light calls must end within 15 runs. */
async function contest(given: Contest): Promise<void> {
  const { heavy, light = heavy, place, count = 2_200, bytes = 0, names = 1, pool, rounds = 4, options } = given
  await using mesh = await meshOf(pool ? 4 : place[1] + 1)
  const started = await startWorkers(mesh, pool ? [0, 3] : [0], options)
  const heavies = await Promise.all(range(names).map((n) => mesh.nodes[place[0]]!.agent(`heavy-${n}`)))
  const agent = await mesh.nodes[place[1]]!.agent('light')
  const padding = new Uint8Array(bytes)
  let sent = 0
  for (const round of range(rounds)) {
    for (const n of range(round === 0 ? count : 40))
      heavy(heavies[n % names]!, { from: 'heavy', n: sent++, padding }).catch(() => {})
    await mesh.advance(RUN_MS / 2)
    const calls = range(2).map((n) => settlementOf(light(agent, { from: 'light', n })))
    await mesh.advance(15 * RUN_MS)
    for (const { code, status } of calls) assert.equal(code ?? status, 'fulfilled', `round ${round}: ${code ?? status}`)
    assert.equal(started.filter(({ from }) => from === 'light').length, 2 * (round + 1), `round ${round}: not started`)
  }
  assert.ok(started.length >= 14 * Math.min(rounds, 3), 'the heavy caller is served until its requests expire')
}

describe('a light caller of a slow handler', () => {
  for (const [kind, heavy] of Object.entries(CALLS)) {
    for (const [where, place] of Object.entries(PLACES)) {
      const tier = where === 'one node' && /^(requests|at-)/.test(kind) ? '' : ' [slow]'
      it(`passes a backlog of ${kind}, with the callers on ${where}${tier}`, () => contest({ heavy, place }))
      it(`passes a pool's backlog of ${kind}, with the callers on ${where} [slow]`, () =>
        contest({ heavy, place, pool: true, count: 1_200 }))
    }
    it(`passes the ${kind} of a node with many agent names [slow]`, () =>
      contest({ heavy, place: [1, 2], names: 100, count: 2_600 }))
  }

  for (const [where, place] of Object.entries(PLACES)) {
    for (const kind of ['patient requests', 'at-least-once messages'] as const) {
      for (const bytes of [50_000, 500_000]) {
        it(`passes ${kind} of ${bytes} bytes, with the callers on ${where} [slow]`, () =>
          contest({ heavy: CALLS[kind], place, bytes, count: 40e6 / bytes }))
      }
    }
    it(`passes requests that cannot move in a pool, with the callers on ${where} [slow]`, () =>
      contest({ heavy: CALLS['keyed requests'], light: CALLS.requests, place, pool: true, count: 3_000 }))
  }

  it('gets its turn in a pool beside a node with many agent names', () =>
    contest({ heavy: CALLS['patient requests'], place: [1, 2], pool: true, names: 40, count: 200, rounds: 2 }))

  it('gets its turn while its node lowers the concurrency limit [slow]', () =>
    contest({ heavy: CALLS['at-least-once messages'], place: [1, 1], rounds: 200 }))

  // The worker returns large requests, and then offers slots for them. Small ones wait for the concurrency limit.
  for (const bytes of [0, 60_000]) {
    it(`is served while requests of ${bytes} bytes time out and lower the concurrency limit`, async () => {
      await using mesh = await meshOf(2)
      const run: RequestHandler = (_, { signal }) => Promise.race([mesh.sleep(2 * RUN_MS), once(signal, 'abort')])
      const worker = await mesh.nodes[0]!.agent('worker')
      worker.handle(type, run, { concurrency: 32 })
      const [heavy, light] = [await mesh.nodes[1]!.agent('heavy'), await mesh.nodes[1]!.agent('light')]
      await mesh.advance(500)
      const padding = randomBytes(bytes)
      const ask = (from: Agent, data: unknown) =>
        settlementOf(from.request('worker', data, { type, timeout: 5 * RUN_MS }))
      const heavyCalls = []
      const lightCalls = []
      for (const _ of range(40)) {
        heavyCalls.push(...range(24).map(() => ask(heavy, padding)))
        lightCalls.push(ask(light, null))
        await mesh.advance(RUN_MS)
      }
      await mesh.advance(5 * RUN_MS)
      assert.deepEqual(new Set(lightCalls.map(({ code, status }) => code ?? status)), new Set(['fulfilled']))
      const codes = new Set(heavyCalls.map(({ code }) => code))
      assert.ok(codes.has('ERR_TIMEOUT') && !codes.has('ERR_NO_RESPONDERS'), [...codes].join())
    })
  }

  it('gets its turn while offered slots keep its node above the concurrency limit [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 1 })
    const worker = await mesh.nodes[0]!.agent('worker')
    worker.handle(type, (_, { signal }) => Promise.race([mesh.sleep(2_000), once(signal, 'abort')]))
    const [heavy, light] = [await mesh.nodes[1]!.agent('heavy'), await mesh.nodes[1]!.agent('light')]
    await mesh.advance(1_000)
    const padding = randomBytes(60_000)
    const end = mesh.now + 13_000
    const keepAsking = async (): Promise<void> => {
      while (mesh.now < end) await heavy.request('worker', padding, { type }).catch(() => mesh.sleep(3_000))
    }
    for (const _ of range(600)) void keepAsking()
    await mesh.advance(8_000)
    await light.request('worker', null, { type })
    await mesh.advance(end - mesh.now)
  })

  it('can send when a local agent has used up the local window [slow]', () =>
    contest({ heavy: CALLS['at-most-once messages'], place: [0, 0], count: 33_000 }))

  for (const overflow of ['drop-oldest', 'drop-newest'] as const) {
    it(`loses nothing to '${overflow}'`, () => {
      const options = { overflow, maxQueue: { messages: 64 } }
      return contest({ heavy: CALLS['at-most-once messages'], place: [0, 0], count: 100, options })
    })
  }

  it('is shed like the others in a crowd that overloads the handler, unless it is on another node', async () => {
    await using mesh = await meshOf(2)
    await startWorkers(mesh, [0])
    const ask = async (node: number, from: string): Promise<unknown> =>
      CALLS['patient requests'](await mesh.nodes[node]!.agent(from), { from, n: 0 })
    for (const n of range(70)) ask(0, `user-${n}`).catch(() => {})
    await mesh.advance(40 * RUN_MS)
    await assert.rejects(ask(0, 'late'), { code: 'ERR_OVERLOADED' })
    await ask(1, 'light')
  })

  it('keeps its place in causal order, and is not paused', async () => {
    await using mesh = await meshOf(2)
    const started = await startWorkers(mesh, [0], { maxQueue: { messages: 64 } })
    const [heavy, light] = [await mesh.nodes[1]!.agent('heavy'), await mesh.nodes[1]!.agent('light')]
    const causal = send({ delivery: 'at-most-once', ordering: 'causal', timeout: RUN_MS })
    await Promise.all(range(100).map((n) => causal(heavy, { from: 'heavy', n })))
    for (const n of [100, 101, 102]) {
      await mesh.advance(RUN_MS)
      await causal(light, { from: 'light', n })
    }
    await CALLS['at-most-once messages'](light, { from: 'light', n: 103 })
    await mesh.advance(110 * RUN_MS)
    assert.deepEqual(
      started.map(({ n }) => n),
      range(104)
    )
  })
})
