import assert from 'node:assert/strict'
import type { NodeEvent, NodeOptions } from '../../../src/index.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'

const WORK = { type: 'work' } as const
const PATIENT = { type: 'work', timeout: 300_000 } as const

describe('requests during an outage', () => {
  let mesh: Mesh
  let events: NodeEvent[]
  /** The node and the data of each run, and of each run whose signal has aborted. */
  let runs: string[]
  let aborted: string[]
  let produced: number

  async function start(limits: NodeOptions['limits'][] = []) {
    const nodes = [0, 1, 2].map((i) => ({ logger: false as const, limits: limits[i] ?? {} }))
    mesh = await createMesh({ nodes, latency: [20, 20], timeout: 60_000 })
    const all: NodeEvent[] = (events = [])
    runs = []
    aborted = []
    produced = 0
    void Array.fromAsync(mesh.nodes[0]!.events(), (event) => all.push(event))
    await worker(1)
    await mesh.advance(10_000)
    return mesh.nodes[0]!.agent('client')
  }
  afterEach(() => mesh.stop())

  const worker = (i: number) =>
    mesh.nodes[i]!.agent('worker', {
      handle: {
        async work({ data }, { signal }) {
          runs.push(`${i}:${data}`)
          signal.addEventListener('abort', () => aborted.push(`${i}:${data}`))
          await mesh.sleep(data)
          return i
        },
        async *parts({ data: { count, bytes, pause } }) {
          for (; produced < count; produced++) {
            await mesh.sleep(pause)
            yield { index: produced, filler: new Uint8Array(bytes) }
          }
        }
      }
    })
  const isolate = (i: number) =>
    mesh.partition(
      [i],
      [0, 1, 2].filter((other) => other !== i)
    )
  async function outage(i: number, ms: number): Promise<void> {
    isolate(i)
    await mesh.advance(ms)
    mesh.heal()
  }
  /** `value` is the reply or the error code, once there is one. */
  function watch(call: Promise<{ data: unknown }>): { value?: unknown } {
    const outcome: { value?: unknown } = {}
    call.then(
      ({ data }) => (outcome.value = data),
      ({ code }) => (outcome.value = code)
    )
    return outcome
  }
  async function* upload(parts: number) {
    for (let i = 0; i < parts; i++) yield await mesh.sleep(100).then(() => i)
  }
  const countParts = async ({ data }) => (await Array.fromAsync(data)).length
  const reconnections = () =>
    events.flatMap((event) => {
      if (!/^peer-(reconnect|gone)/.test(event.kind)) return []
      return 'reason' in event ? `${event.kind} ${event.reason}` : event.kind
    })

  for (const ms of [1_500, 3_000, 8_000, 60_000]) {
    it(`answers once with the default timeout if ${ms} ms of it begin just before the reply`, async () => {
      const client = await start()
      const call = watch(client.request('worker', 4_500, WORK))
      await mesh.advance(4_400)
      await outage(1, ms)
      await mesh.advance(2_000)
      assert.deepEqual([call.value, runs, aborted], [1, ['1:4500'], []])
      assert.deepEqual(reconnections(), ms < 5_000 ? [] : ['peer-reconnecting', 'peer-reconnected'])
    })
  }

  it('stops the producer of a stream, and continues within 2 s of a reset and 60 s without network', async () => {
    const client = await start()
    const got: number[] = []
    const parts = client.stream('worker', { count: 600, bytes: 50_000, pause: 20 }, { type: 'parts' })
    const reading = Array.fromAsync(parts, ({ data }) => got.push(data.index))
    await mesh.advance(1_000)
    mesh.forgetConnections(0)
    await outage(0, 60_000)
    const before = got.length
    assert.ok(produced - before < 100, `${produced - before} parts were kept`)
    await mesh.advance(2_000)
    assert.ok(got.length > before)
    await mesh.run(reading)
    assert.deepEqual(got, [...Array(600).keys()])
  })

  it('does not count an outage towards the maxDuration of a stream', async () => {
    const client = await start()
    async function* handler() {
      for (let i = 0; i < 500; i++) yield await mesh.sleep(20).then(() => i)
    }
    const model = await mesh.nodes[1]!.agent('model')
    model.handle('work', handler, { maxDuration: 15_000 })
    await mesh.advance(1_000)
    const reading = Array.fromAsync(client.stream('model', null, WORK))
    await mesh.advance(1_000)
    await outage(0, 30_000)
    assert.equal((await mesh.run(reading)).length, 500)
  })

  it('does not count an outage towards the maxDuration of an upload', async () => {
    const client = await start()
    await mesh.nodes[1]!.agent('store', { handle: { work: countParts, brief: [countParts, { maxDuration: 15_000 }] } })
    await mesh.advance(1_000)
    const calls = ['work', 'brief'].map((type) => watch(client.request('store', upload(100), { type })))
    await mesh.advance(1_000)
    await outage(0, 60_000)
    await mesh.advance(12_000)
    assert.deepEqual(calls, [{ value: 100 }, { value: 100 }])
  })

  it('ends a hung handler although its connection keeps being reset', async () => {
    const client = await start()
    const call = watch(client.request('worker', 900_000, WORK))
    for (let i = 0; i < 20; i++) {
      await mesh.advance(3_000)
      mesh.forgetConnections(0)
    }
    assert.deepEqual([call.value, aborted], ['ERR_TIMEOUT', ['1:900000']])
  })

  async function holdSlots() {
    const client = await start()
    async function* count({ data }) {
      for (let i = 0; i < data; i++) yield await mesh.sleep(100).then(() => i)
    }
    const model = await mesh.nodes[1]!.agent('model', { handle: { work: [count, { concurrency: 4 }] } })
    const read = (from = client, parts = 300) =>
      watch(Array.fromAsync(from.stream('model', parts, WORK)).then(({ length }) => ({ data: length })))
    const streams = [read(), read(), read(), read()]
    await mesh.advance(1_000)
    isolate(0)
    await mesh.advance(10_000)
    return { model, read, streams }
  }

  it("takes up to half of a handler's slots from an absent caller when others need them", async () => {
    const { read, streams } = await holdSlots()
    const other = await mesh.nodes[2]!.agent('other')
    const waiting = [...Array(6)].map(() => read(other, 10))
    await mesh.advance(4_000)
    assert.ok(waiting.every(({ value }) => value === 10))
    mesh.heal()
    await mesh.advance(35_000)
    assert.deepEqual(streams.map(({ value }) => value).sort(), [300, 300, 'ERR_LINK_CLOSED', 'ERR_LINK_CLOSED'])
  })

  it('closes an agent without waiting for the streams of an absent caller', async () => {
    const { model } = await holdSlots()
    const closed = watch(model.close().then(() => ({ data: 'closed' })))
    await mesh.advance(1_000)
    assert.equal(closed.value, 'closed')
  })

  it('fails on both sides if the caller was revoked while it was away', async () => {
    const client = await start()
    mesh.nodes[1]!.authority.use([{ effect: 'allow', action: '*', from: '*', to: '*' }])
    const call = watch(client.request('worker', 15_000, PATIENT))
    await mesh.advance(1_000)
    isolate(0)
    await mesh.advance(10_000)
    await mesh.nodes[1]!.keys.revoke(String(mesh.nodes[0]!.peerId))
    mesh.heal()
    await mesh.advance(4_000)
    assert.deepEqual([call.value, aborted], ['ERR_LINK_CLOSED', ['1:15000']])
  })

  it('fails after the grace period, and aborts the handler', async () => {
    const client = await start()
    const call = watch(client.request('worker', 200_000, PATIENT))
    await mesh.advance(1_000)
    await outage(1, 66_000)
    assert.deepEqual([call.value, aborted], ['ERR_LINK_CLOSED', ['1:200000']])
    assert.deepEqual(reconnections(), ['peer-reconnecting', 'peer-gone timeout'])
  })

  it('names limits.resumeTimeout if the peer has stayed away', async () => {
    const client = await start()
    const call = client.request('worker', 200_000, PATIENT)
    await mesh.advance(1_000)
    isolate(1)
    await Promise.all([
      assert.rejects(call, { code: 'ERR_LINK_CLOSED', message: /limits\.resumeTimeout/ }),
      mesh.advance(66_000)
    ])
  })

  it('notices a killed process at once', async () => {
    const client = await start()
    const call = watch(client.request('worker', 20_000, PATIENT))
    await mesh.advance(1_000)
    await mesh.crash(1)
    await mesh.advance(100)
    assert.deepEqual([call.value, reconnections().at(-1)], ['ERR_LINK_CLOSED', 'peer-gone refused'])
  })

  for (const side of [0, 1]) {
    it(`ends with its connection if node ${side} has a resumeTimeout of 0`, async () => {
      const client = await start([{}, {}].with(side, { resumeTimeout: 0 }))
      const call = watch(client.request('worker', 20_000, PATIENT))
      await mesh.advance(1_000)
      isolate(1)
      await mesh.advance(5_500)
      const next = watch(client.request('worker', 0, PATIENT))
      await mesh.advance(1)
      assert.deepEqual([call.value, next.value, reconnections()], ['ERR_LINK_CLOSED', 'ERR_NO_RESPONDERS', []])
    })
  }

  it('moves only a repeatable request after the failure timeout, and cancels its first run', async () => {
    const client = await start()
    const repeatable = watch(client.request('worker', 30_000, { ...PATIENT, idempotent: true }))
    const other = watch(client.request('worker', 30_001, PATIENT))
    await mesh.advance(1_000)
    await worker(2)
    isolate(1)
    await mesh.advance(5_500)
    assert.deepEqual(runs, ['1:30000', '1:30001', '2:30000'])
    mesh.heal()
    await mesh.advance(31_000)
    assert.deepEqual([repeatable.value, other.value, aborted], [2, 1, ['1:30000']])
  })

  for (const ms of [4_600, 5_000, 20_000]) {
    it(`repeats nothing after ${ms} ms of the caller's own outage`, async () => {
      const client = await start()
      await worker(2)
      const calls = [...Array(10).keys()].map((i) =>
        client.request('worker', 30_000 + i, { ...PATIENT, idempotent: true })
      )
      await mesh.advance(1_000)
      await outage(0, ms)
      await mesh.run(Promise.all(calls))
      assert.deepEqual([runs.length, aborted], [10, []])
    })
  }

  it('sends new requests to another instance as soon as a connection is lost', async () => {
    const client = await start()
    await worker(2)
    for (let i = 0; i < 10; i++) await mesh.run(client.request('worker', 0, WORK))
    mesh.partition([0], [1])
    mesh.forgetConnections(0)
    await mesh.advance(1_500)
    for (let i = 0; i < 10; i++) assert.equal((await mesh.run(client.request('worker', 0, WORK))).data, 2)
  })

  it('waits for a reconnecting host if the others lack the handler', async () => {
    const client = await start()
    await mesh.nodes[2]!.agent('worker', { handle: { other: () => 2 } })
    isolate(1)
    mesh.forgetConnections(0)
    await mesh.advance(1_000)
    const call = client.request('worker', 0, WORK)
    await outage(1, 10_000)
    assert.equal((await mesh.run(call)).data, 1)
  })

  for (const [ms, expected] of [
    [20_000, 1],
    [60_000, 'ERR_NO_HANDLER']
  ] as const) {
    it(`waits for the only host with the handler if it stays away for ${ms} ms after it was declared dead`, async () => {
      const client = await start()
      await mesh.nodes[1]!.agent('store', { handle: { work: () => 1, count: countParts } })
      await mesh.nodes[2]!.agent('store', { handle: { other: () => 2 } })
      await mesh.advance(1_000)
      isolate(1)
      await mesh.advance(10_000)
      const waiting = [
        client.request('store', 0, PATIENT),
        client.request('store', 0, { ...PATIENT, key: 'a' }),
        client.request('store', upload(1), { ...PATIENT, type: 'count' }),
        Array.fromAsync(client.stream('store', 0, WORK)).then(([part]) => part!)
      ].map(watch)
      const others = [{ ...PATIENT, type: 'other' }, { ...PATIENT, type: 'unknown' }, WORK].map((options) =>
        watch(client.request('store', 0, options))
      )
      await mesh.advance(5_100)
      assert.deepEqual(
        others.map(({ value }) => value),
        [2, 'ERR_NO_HANDLER', 'ERR_NO_HANDLER']
      )
      assert.deepEqual(waiting, Array(4).fill({}))
      await outage(1, ms)
      await mesh.advance(2_000)
      assert.deepEqual(waiting, Array(4).fill({ value: expected }))
    })
  }

  async function startGathering() {
    const client = await start()
    await worker(2)
    await mesh.advance(1_000)
    return (timeout = 300_000) =>
      Array.fromAsync(
        client.gather('worker', 0, { ...WORK, timeout }),
        ({ reply, error }) => reply?.data ?? error!.code
      )
  }

  for (const isHost of [false, true]) {
    it(`gathers from hosts that return one by one to a caller that is ${isHost ? 'a' : 'no'} host`, async () => {
      const gather = await startGathering()
      if (isHost) await worker(0)
      isolate(0)
      const early = gather()
      await mesh.advance(10_000)
      const during = gather()
      mesh.heal()
      isolate(2)
      await mesh.advance(2_000)
      const results = Promise.all([early, during, gather(), gather(1_000)])
      await outage(2, 8_000)
      const expected = [2, 2, 2, 'ERR_NO_RESPONDERS'].map((last) => (isHost ? [0, 1, last] : [1, last]))
      assert.deepEqual(await mesh.run(results), expected)
    })
  }

  it('gathers an error for a host that has failed alone', async () => {
    const gather = await startGathering()
    isolate(2)
    await mesh.advance(10_000)
    assert.deepEqual(await mesh.run(gather()), [1, 'ERR_NO_RESPONDERS'])
  })

  it('waits for an only host within the timeout of the request', async () => {
    const client = await start()
    isolate(1)
    await mesh.advance(10_000)
    const gathered = Array.fromAsync(client.gather('worker', 3, PATIENT)).then(([result]) => result!.reply!)
    const calls = [client.request('worker', 1, PATIENT), client.request('worker', 2, WORK), gathered].map(watch)
    await mesh.advance(40_000)
    mesh.heal()
    await mesh.advance(2_000)
    assert.deepEqual(
      calls.map(({ value }) => value),
      [1, 'ERR_NO_RESPONDERS', 1]
    )
    assert.deepEqual(runs.sort(), ['1:1', '1:3'])
  })

  it('does not start a request that timed out or was cancelled before it could arrive', async () => {
    const client = await start()
    const running = watch(client.request('worker', 30_000, PATIENT))
    await mesh.advance(1_000)
    isolate(1)
    mesh.forgetConnections(1)
    const abort = new AbortController()
    const late = watch(client.request('worker', 1, { ...WORK, timeout: 8_000 }))
    const cancelled = watch(client.request('worker', 2, { ...PATIENT, signal: abort.signal }))
    await mesh.advance(10_000)
    abort.abort()
    mesh.heal()
    await mesh.advance(30_000)
    assert.deepEqual([running.value, late.value, cancelled.value], [1, 'ERR_LINK_CLOSED', 'ERR_ABORTED'])
    assert.deepEqual(runs, ['1:30000'])
  })

  it('does not hold up a drain beyond the failure timeout', async () => {
    const client = await start()
    const call = watch(client.request('worker', 200_000, PATIENT))
    await mesh.advance(1_000)
    isolate(1)
    const stopped = watch(mesh.nodes[0]!.stop().then(() => ({ data: 'stopped' })))
    await mesh.advance(6_500)
    assert.deepEqual([call.value, stopped.value], ['ERR_LINK_CLOSED', 'stopped'])
  })
})
