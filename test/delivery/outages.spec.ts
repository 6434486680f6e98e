import assert from 'node:assert/strict'
import type { NodeEvent, NodeOptions, SendOptions } from '../../src/index.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/index.ts'

const AT_MOST_ONCE = { type: 'work', delivery: 'at-most-once' } as const
const WORK = { type: 'work' } as const

const range = (length: number): number[] => Array.from({ length }, (_, i) => i)
const outcomeOf = (sent: Promise<unknown>): Promise<string> =>
  sent.then(
    () => 'ok',
    ({ code }) => code
  )

describe('messages during an outage', () => {
  let mesh: Mesh
  let events: NodeEvent[]
  /** The data of the runs whose signal has aborted. */
  let aborted: unknown[]

  async function start(options: Partial<MeshOptions> = {}, limits: NodeOptions['limits'] = {}) {
    const nodes = range(3).map(() => ({ logger: false as const, limits }))
    mesh = await createMesh({ nodes, latency: [20, 40], timeout: 60_000, disks: true, ...options })
    const all: NodeEvent[] = (events = [])
    aborted = []
    for (const node of mesh.nodes) void Array.fromAsync(node.events(), (event) => all.push(event))
    return mesh.nodes[0]!.agent('client')
  }
  afterEach(() => mesh.stop())

  /** Returns the data of the messages in the order of their starts. */
  async function worker(i: number, msOf = (_data: number) => 0, name = 'worker'): Promise<number[]> {
    const started: number[] = []
    await mesh.nodes[i]!.agent(name, {
      receive: {
        work: async ({ data }, { signal }) => {
          started.push(data)
          await mesh.sleep(msOf(data))
          if (signal.aborted) aborted.push(data)
        }
      }
    })
    return started
  }

  const isolate = (i: number): void =>
    mesh.partition(
      [i],
      range(3).filter((other) => other !== i)
    )
  const eventsOf = <K extends NodeEvent['kind']>(kind: K) =>
    events.filter((event): event is NodeEvent & { kind: K } => event.kind === kind)
  async function heal(): Promise<void> {
    mesh.heal()
    await mesh.advance(5_000)
  }

  const KINDS: Record<string, SendOptions> = {
    'at-most-once': AT_MOST_ONCE,
    'causal at-most-once': { ...AT_MOST_ONCE, ordering: 'causal' },
    'at-least-once': {},
    unrepeatable: { guarantee: { maxRetries: 0 } },
    unacknowledged: { guarantee: { acknowledgmentRequired: false } },
    'exactly-once': { delivery: 'exactly-once' },
    durable: { durable: true },
    keyed: { key: 'k' },
    causal: { ordering: 'causal' },
    total: { ordering: 'total' },
    secure: { encrypt: true, sign: true },
    'to all': { to: 'all' } as SendOptions
  }
  for (const [isolated, whose] of ["sender's", "worker's"].entries()) {
    it(`run once and in order if the ${whose} network is down for 60 s`, async () => {
      const client = await start({ controlPlane: { voters: [2] } })
      const started: Record<string, number[]> = {}
      const nameOf = (kind: string): string => kind.replaceAll(' ', '-')
      for (const kind in KINDS) started[kind] = await worker(1, (n) => (n === 0 ? 30_000 : 0), nameOf(kind))
      const failures: string[] = []
      for (const n of range(35)) {
        if (n === 1) isolate(isolated)
        if (n === 31) mesh.heal()
        for (const kind in KINDS)
          client
            .send(nameOf(kind), n, { ...WORK, ...KINDS[kind] })
            .catch(({ code }) => failures.push(`${kind} ${code}`))
        await mesh.advance(2_000)
      }
      await mesh.advance(10_000)
      assert.deepEqual(failures, [])
      for (const kind in KINDS) assert.equal(`${kind} ${started[kind]}`, `${kind} ${range(35)}`)
      assert.deepEqual([...aborted, ...eventsOf('causal-gap'), ...eventsOf('dropped')], [])
    })
  }

  it('reach a worker that is back after 10 s with resumeTimeout: 0', async () => {
    for (const seed of range(10)) {
      if (seed > 0) await mesh.stop()
      const client = await start({ seed, latency: [40, 40] }, { resumeTimeout: 0 })
      await worker(1, () => 20_000)
      const sent = client.send('worker', 0, WORK)
      await mesh.advance(1_000)
      isolate(1)
      await mesh.advance(10_000)
      mesh.heal()
      await mesh.run(sent, { limit: 50_000 })
    }
  })

  for (const ordering of ['none', 'causal'] as const) {
    it(`stay with their workers in the sender's own outage, with a backlog and ordering ${ordering}`, async () => {
      const client = await start()
      const started = [await worker(1, () => 500), await worker(2)]
      const sent = range(40).map((n) => client.send('worker', n, { ...WORK, ordering }))
      await mesh.advance(1_000)
      isolate(0)
      await mesh.advance(20_000)
      // The workers return one after the other, and the one with the later messages is first.
      mesh.heal()
      isolate(1)
      await mesh.advance(2_500)
      mesh.heal()
      await mesh.run(Promise.all(sent))
      const sorted = (list: number[]): number[] => list.toSorted((a, b) => a - b)
      assert.deepEqual(sorted(started.flat()), range(40))
      if (ordering === 'causal') assert.deepEqual(started, started.map(sorted))
      assert.deepEqual(aborted, [])
    })
  }

  for (const kind of ['at-least-once', 'durable', 'causal', 'secure']) {
    it(`move to another instance and do not start at the first when it returns: ${kind}`, async () => {
      const client = await start()
      const options = { ...WORK, ...KINDS[kind] }
      const first = await worker(1, () => 30_000)
      void client.send('worker', 0, options)
      void client.send('worker', 1, options)
      await mesh.advance(1_000)
      isolate(1)
      void client.send('worker', 2, options)
      await mesh.advance(100)
      const second = worker(2)
      await mesh.advance(5_400)
      assert.deepEqual((await second).toSorted(), [0, 1, 2])
      await heal()
      await mesh.advance(25_000)
      assert.deepEqual(first, [0])
      if (kind !== 'durable') assert.deepEqual(aborted, [0])
    })
  }

  for (const kind of ['at-most-once', 'at-least-once', 'exactly-once', 'durable', 'keyed', 'causal']) {
    it(`wait for the only instance that handles their type: ${kind}`, async () => {
      const client = await start()
      await mesh.nodes[2]!.agent('worker', { receive: { other() {} } })
      const started = await worker(1)
      await mesh.advance(1_000)
      isolate(1)
      const sent: Promise<string>[] = []
      for (const n of range(30)) {
        if (n === 25) mesh.heal()
        sent.push(outcomeOf(client.send('worker', n, { ...WORK, ...KINDS[kind] })))
        await mesh.advance(400)
      }
      await mesh.advance(5_000)
      assert.deepEqual([await Promise.all(sent), started], [Array(30).fill('ok'), range(30)])
    })
  }

  for (const delay of [undefined, 1_000]) {
    it(`reach all instances when these return one by one, ${delay ? 'with' : 'without'} a delay`, async () => {
      const client = await start()
      const started = [await worker(0), await worker(1), await worker(2)]
      await mesh.advance(1_000)
      isolate(0)
      await mesh.advance(10_000)
      const sent = client.send('worker', 0, { ...WORK, to: 'all', delay })
      await mesh.advance(2_000)
      mesh.heal()
      isolate(1)
      await mesh.advance(2_000)
      await heal()
      await sent
      assert.deepEqual(started, [[0], [0], [0]])
    })
  }

  it('stay with the owners of their keys when these return one by one', async () => {
    const client = await start()
    const started = [await worker(1), await worker(2)]
    await mesh.advance(1_000)
    const sendAll = () => Promise.all(range(12).map((n) => client.send('worker', n, { ...WORK, key: `key-${n}` })))
    await sendAll()
    const before = started.map((runs) => runs.splice(0).sort())
    isolate(0)
    await mesh.advance(10_000)
    const sent = sendAll()
    mesh.heal()
    isolate(1)
    await mesh.advance(2_000)
    await heal()
    await sent
    assert.deepEqual(
      started.map((runs) => runs.sort()),
      before
    )
  })

  it('keep their causal order on disk when two workers return them', async () => {
    for (const seed of range(4)) {
      if (seed > 0) await mesh.stop()
      const client = await start({ seed })
      const started = [await worker(1, () => 20), await worker(2, () => 30)]
      await mesh.advance(1_000)
      for (const n of range(60)) void client.send('worker', n, { ...WORK, ordering: 'causal', durable: true })
      await mesh.advance(6_000)
      assert.equal(started.flat().length, 60)
      assert.deepEqual(
        started,
        started.map((runs) => runs.toSorted((a, b) => a - b))
      )
    }
  })

  it('move if they are exactly-once only while they have not left the sender', async () => {
    const client = await start({ timeout: 500 })
    const options = { ...WORK, delivery: 'exactly-once' } as const
    const first = await worker(1)
    await client.send('worker', 0, options)
    isolate(1)
    void client.send('worker', 1, options)
    await mesh.advance(700)
    void client.send('worker', 2, options)
    await mesh.advance(100)
    const second = worker(2)
    await mesh.advance(10_000)
    await heal()
    assert.deepEqual([first, await second], [[0, 1], [2]])
  })

  it('do not start after they were cancelled, have expired or have timed out unsent', async () => {
    const client = await start()
    const started = await worker(1)
    await client.send('worker', 0, WORK)
    isolate(1)
    const send = (n: number, options: SendOptions) => outcomeOf(client.send('worker', n, { ...WORK, ...options }))
    const sent = [send(1, { id: 'one' }), send(2, { ttl: 8_000 }), send(3, {})]
    await mesh.advance(7_000)
    await client.cancel('one')
    for (const options of [{}, { key: 'k' }, AT_MOST_ONCE]) sent.push(send(4, { ...options, timeout: 1_000 }))
    await mesh.advance(3_000)
    await heal()
    assert.deepEqual(await Promise.all(sent), ['ERR_ABORTED', 'ERR_TTL', 'ok', ...Array(3).fill('ERR_NO_RESPONDERS')])
    assert.deepEqual(started, [0, 3])
  })

  it('are bounded while they wait, and fail or are reported once the host is gone', async () => {
    const client = await start({}, { resumeTimeout: 10_000 })
    await worker(1)
    for (const n of range(5)) await client.send('worker', n, AT_MOST_ONCE)
    await mesh.advance(3_000)
    isolate(1)
    for (const n of range(3)) await client.send('worker', n, AT_MOST_ONCE)
    await mesh.advance(7_000)
    const sent = range(9).map(() => outcomeOf(client.send('worker', new Uint8Array(2 ** 20), AT_MOST_ONCE)))
    sent.unshift(outcomeOf(client.send('worker', 0, WORK)))
    const outcomes = await mesh.run(Promise.all(sent), { limit: 10_000 })
    assert.deepEqual(outcomes, [...Array(9).fill('ERR_NO_RESPONDERS'), 'ERR_QUEUE_FULL'])
    assert.deepEqual(
      eventsOf('dropped').map(({ count }) => count),
      [3]
    )
  })

  it('do not stop an at-most-once producer that has another instance', async () => {
    const client = await start()
    await worker(1)
    await client.send('worker', 0, WORK)
    isolate(1)
    await mesh.advance(3_300)
    const sent = range(3).map(() => client.send('worker', new Uint8Array(2 ** 20), AT_MOST_ONCE))
    const second = worker(2)
    await mesh.run(Promise.all(sent), { limit: 3_000 })
    await second
  })

  it('wait for a causal predecessor whose sender is reconnecting', async () => {
    const client = await start()
    const options = { ...AT_MOST_ONCE, ordering: 'causal' } as const
    const started = await worker(1)
    const relay = await mesh.nodes[2]!.agent('relay', {
      receive: { work: (): unknown => relay.send('worker', 1, options) }
    })
    mesh.partition([0], [1])
    await client.send('worker', 0, options)
    await client.send('relay', 0, options)
    await mesh.advance(500)
    isolate(0)
    await mesh.advance(30_000)
    await heal()
    assert.deepEqual([started, eventsOf('causal-gap')], [[0, 1], []])
  })

  it('keep their number in a total order to all instances', async () => {
    const client = await start({ controlPlane: { voters: [2] } })
    const other = await mesh.nodes[2]!.agent('other')
    const options = { ...WORK, ordering: 'total', to: 'all' } as const
    const started = await worker(1)
    await client.send('worker', 0, options)
    mesh.partition([0], [1])
    const sent = [outcomeOf(client.send('worker', 1, options))]
    await mesh.advance(500)
    isolate(0)
    sent.push(outcomeOf(other.send('worker', 2, options)))
    await mesh.advance(20_000)
    await heal()
    assert.deepEqual(
      [started, await Promise.all(sent)],
      [
        [0, 1, 2],
        ['ok', 'ok']
      ]
    )
  })

  describe('as pipeline items', () => {
    async function stage(i: number, started: number[]): Promise<void> {
      await mesh.nodes[i]!.agent('stage', {
        handle: {
          work: async ({ data }, { signal }) => {
            started.push(data)
            await mesh.sleep(1_000)
            if (signal.aborted) aborted.push(data)
            return data
          }
        }
      })
    }

    async function begin(workers: number[]) {
      await start()
      const started: number[] = []
      for (const i of workers) await stage(i, started)
      const pipeline = await mesh.nodes[0]!.pipeline('line', {
        stages: [{ name: 'work', agent: 'stage', concurrency: 4 }]
      })
      const results = Array.fromAsync(pipeline.process(range(12)))
      await mesh.advance(1_700)
      return { started, results }
    }

    for (const [isolated, workers] of [
      [1, [1]],
      [0, [1, 2]]
    ] as const) {
      it(`run once if the ${isolated === 0 ? 'coordinator' : 'only worker'} is away for 60 s`, async () => {
        const { started, results } = await begin([...workers])
        isolate(isolated)
        await mesh.advance(60_000)
        mesh.heal()
        assert.deepEqual(await mesh.run(results), range(12))
        assert.deepEqual([started.length, aborted], [12, []])
      })
    }

    it('move to another worker', async () => {
      const { results } = await begin([1, 2])
      isolate(1)
      assert.deepEqual(await mesh.run(results, { limit: 9_000 }), range(12))
    })
  })
})
