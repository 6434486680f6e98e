import assert from 'node:assert/strict'
import { DisklessWorkers } from '../../../scripts/simulate/scenarios/job-engine/cluster.ts'
import type { Agent, Context, Message, NodeEvent, Receipt } from '../../../src/index.ts'
import { Mesh } from '../../../src/testing/mesh.ts'

const JOB = { type: 'job' }
const DURABLE = { type: 'job', durable: true }
const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n)

/** The final outcome of a call, as an object whose `code` is 'pending', 'ok' or an error code. */
function watch(call: Promise<object>) {
  const outcome = { code: 'pending', error: undefined }
  call
    .then((result) => (result as Partial<Receipt>).settled)
    .then(
      () => (outcome.code = 'ok'),
      (error) => Object.assign(outcome, { code: error.code, error })
    )
  return outcome
}

const codes = (outcomes: { code: string }[]) => [...new Set(outcomes.map(({ code }) => code))]

/** Node 0 is the sender and has a disk. The workers have none. */
async function setUp(workers: number, options = {}) {
  const world = new DisklessWorkers({ seed: 7, disks: {}, latency: [1, 1] })
  const settings = range(workers + 1).map(() => options)
  const mesh = new Mesh(world, settings, [], {})
  for (const index of settings.keys()) await mesh.restart(index)
  await mesh.advance(1_000)
  const events: NodeEvent[] = []
  void (async () => {
    for await (const event of mesh.nodes[0]!.events()) events.push(event)
  })()
  const app = await mesh.nodes[0]!.agent('app')
  const eventsOf = <K extends NodeEvent['kind']>(kind: K) =>
    events.filter((event): event is NodeEvent & { kind: K } => event.kind === kind)
  const untilAborted = (signal: AbortSignal) =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error('cut'))))
  return {
    mesh,
    nodes: mesh.nodes,
    app,
    eventsOf,
    untilAborted,
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]()
  }
}

describe('a broken worker', () => {
  for (const [where, hosts] of [
    ['on its own node', [1, 2, 3]],
    ['beside healthy instances', [1, 1, 1]]
  ] as const) {
    it(`${where} gets each job at most once while the others are busy`, async () => {
      await using t = await setUp(3)
      const failed: unknown[] = []
      for (const [index, host] of hosts.entries()) {
        const broken = ({ data }: Message) => {
          failed.push(data)
          throw new Error('misconfigured')
        }
        await t.nodes[host]!.agent('worker', { receive: index === 0 ? broken : () => t.mesh.sleep(300) })
      }
      const jobs = range(60).map((n) => watch(t.app.send('worker', n, { ...JOB, maxRetries: 1 })))
      await t.mesh.advance(30_000)
      assert.deepEqual(codes(jobs), ['ok'])
      assert.ok(failed.length > 0)
      assert.equal(new Set(failed).size, failed.length)
    })
  }

  it('is ejected, but never the whole pool', async () => {
    await using t = await setUp(2)
    let allBroken = false
    for (const index of [1, 2]) {
      const ask = () => assert.ok(index === 2 && !allBroken)
      await t.nodes[index]!.agent('worker', { handle: { ask } })
    }
    const ask = () =>
      t.app.request('worker', 0, { type: 'ask' }).then(
        () => 'ok',
        ({ code }) => code
      )
    const results = []
    for (const _ of range(60)) results.push(await ask())
    assert.equal(results.filter((code) => code !== 'ok').length, 5)
    allBroken = true
    for (const _ of range(40)) assert.equal(await ask(), 'ERR_ASSERTION')
    assert.deepEqual(
      t.eventsOf('worker-ejected').map(({ peer }) => peer),
      [String(t.nodes[1]!.peerId)]
    )
  })
})

describe('routing by type', () => {
  it('sends every kind of call to the instance that has the type', async () => {
    await using t = await setUp(1)
    let handled = 0
    const count = () => void handled++
    await t.nodes[0]!.agent('worker', { receive: { old: count }, handle: { old: count } })
    await t.nodes[1]!.agent('worker', { receive: { old: count } })
    await t.nodes[1]!.agent('worker', { receive: { job: count }, handle: { job: count } })
    const calls = range(8).flatMap((n) => [
      ...[JOB, DURABLE, { ...JOB, key: `${n}` }, { ...JOB, delivery: 'at-most-once' as const }].map((options) =>
        t.app.send('worker', n, options)
      ),
      t.app.request('worker', n, JOB)
    ])
    const outcomes = calls.map(watch)
    await t.mesh.advance(1_000)
    assert.deepEqual([codes(outcomes), handled], [['ok'], 40])
  })

  it('keeps a durable backlog for a late handler, and gives up after five minutes [slow]', async () => {
    await using t = await setUp(1)
    const [late, never] = ['late', 'never'].map((type) =>
      range(20).map((n) => watch(t.app.send('worker', n, { type, durable: true, key: type })))
    )
    await t.mesh.advance(3_600_000)
    const worker = await t.nodes[1]!.agent('worker', { receive: { other: () => {} } })
    await t.mesh.advance(290_000)
    worker.receive('late', () => {})
    await t.mesh.advance(1_000)
    assert.deepEqual([codes(late!), codes(never!)], [['ok'], ['pending']])
    await t.mesh.advance(15_000)
    assert.deepEqual(codes(never!), ['ERR_NO_HANDLER'])
    assert.deepEqual(
      t
        .eventsOf('jobs-waiting')
        .filter(({ type }) => type === 'never')
        .map(({ reason }) => reason),
      ['no-worker', 'no-handler']
    )
  })

  it('fails a new call at once and names the right method', async () => {
    await using t = await setUp(1)
    await t.nodes[0]!.agent('worker', { receive: { other: () => {} } })
    await t.nodes[1]!.agent('worker', { handle: { ask: () => 1 }, receive: { tell: () => {} } })
    await assert.rejects(t.app.send('worker', 0, { type: 'ask' }), {
      code: 'ERR_NO_HANDLER',
      message: /use request\(\)/
    })
    await assert.rejects(t.app.request('worker', 0, { type: 'tell' }), {
      code: 'ERR_NO_HANDLER',
      message: /use send\(\)/
    })
  })
})

describe('a deployment', () => {
  for (const [path, options] of Object.entries({
    plain: JOB,
    durable: DURABLE,
    'exactly-once': { ...DURABLE, delivery: 'exactly-once' as const }
  })) {
    it(`costs a job nothing, however often it is interrupted: ${path}`, async () => {
      await using t = await setUp(7)
      let job: { code: string } | undefined
      for (const node of t.nodes.slice(1, 7)) {
        let started = false
        await node.agent('worker', {
          receive: (_, ctx) => {
            started = true
            return t.untilAborted(ctx.signal)
          }
        })
        job ??= watch(t.app.send('worker', 0, { ...options, maxRetries: 1 }))
        await t.mesh.advance(2_000)
        assert.ok(started)
        await node.stop({ timeout: 200 })
      }
      await t.nodes[7]!.agent('worker', { receive: () => {} })
      await t.mesh.advance(2_000)
      assert.equal(job?.code, 'ok')
    })
  }

  it('lets a pipeline wait for the only worker of a stage', async () => {
    await using t = await setUp(2)
    const step = async ({ data }: Message) => t.mesh.sleep(500).then(() => data)
    await t.nodes[1]!.agent('worker', { handle: { step } })
    const pipeline = await t.nodes[0]!.pipeline('run', { stages: [{ name: 'step', agent: 'worker', onError: 'stop' }] })
    const results = Array.fromAsync(pipeline.process(range(10)))
    await t.mesh.advance(1_200)
    await t.nodes[1]!.stop({ timeout: 10 })
    await t.mesh.advance(45_000)
    await t.nodes[2]!.agent('worker', { handle: { step } })
    assert.deepEqual(await t.mesh.run(results), range(10))
  })

  it('fails the accepted messages of a key together after a minute without a worker, and a new one at once', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', { receive: (_, ctx) => t.untilAborted(ctx.signal) })
    const jobs = range(5).map((n) => watch(t.app.send('worker', n, { ...JOB, key: 'k' })))
    await t.mesh.advance(100)
    await t.nodes[1]!.stop({ timeout: 10 })
    await t.mesh.advance(55_000)
    await assert.rejects(t.app.send('worker', 9, { ...JOB, key: 'k' }), { code: 'ERR_NO_RESPONDERS' })
    assert.deepEqual(codes(jobs), ['pending'])
    const { values } = (await t.nodes[0]!.metrics()).find(({ name }) => name === 'phoenix_jobs_waiting')!
    assert.deepEqual(values, [{ labels: { agent: 'worker', reason: 'no-worker' }, value: 1 }])
    await t.mesh.advance(8_000)
    assert.deepEqual(codes(jobs), ['ERR_MAX_RETRIES'])
  })
})

describe('an outage of the sender', () => {
  for (const [path, options] of Object.entries({ plain: JOB, durable: DURABLE })) {
    it(`neither charges nor repeats a ${path} job [slow]`, async () => {
      await using t = await setUp(3, { limits: { maxCrashes: 1 } })
      let runs = 0
      for (const node of t.nodes.slice(1))
        await node.agent('worker', {
          receive: () => {
            runs++
            return t.mesh.sleep(150_000)
          }
        })
      const job = watch(t.app.send('worker', 0, options))
      for (const _ of range(4)) {
        await t.mesh.advance(20_000)
        t.mesh.partition([0], [1, 2, 3])
        await t.mesh.advance(20_000)
        t.mesh.heal()
      }
      await t.mesh.advance(60_000)
      assert.deepEqual([job.code, runs], ['ok', 1])
    })
  }
})

describe('a sender that stops', () => {
  it('waits for its jobs that are behind busy workers or postponed briefly', async () => {
    await using t = await setUp(2)
    const receive = ({ data }: Message, ctx: Context) =>
      data === 'later' && ctx.attempt === 1 ? ctx.postpone(12_000) : t.mesh.sleep(data === 'long' ? 8_000 : 1)
    for (const node of t.nodes.slice(1)) await node.agent('worker', { receive })
    const jobs = [watch(t.app.send('worker', 'later', JOB))]
    const other = await t.nodes[1]!.agent('other')
    await t.mesh.advance(100)
    for (const { peerId } of t.nodes.slice(1)) watch(other.send({ name: 'worker', peer: String(peerId) }, 'long', JOB))
    await t.mesh.advance(100)
    jobs.push(watch(t.app.send('worker', 'short', JOB)))
    await t.mesh.advance(500)
    await t.nodes[0]!.stop()
    assert.deepEqual(codes(jobs), ['ok'])
  })
})

describe('an exactly-once job', () => {
  it('waits for a silent worker and never goes to another', async () => {
    await using t = await setUp(2)
    const handled: unknown[] = []
    await t.nodes[1]!.agent('worker', { receive: () => t.mesh.sleep(5_000).then(() => handled.push(1)) })
    const job = watch(t.app.send('worker', 0, { ...DURABLE, delivery: 'exactly-once' }))
    await t.mesh.advance(1_000)
    await t.nodes[2]!.agent('worker', { receive: () => void handled.push(2) })
    t.mesh.partition([1], [0, 2])
    await t.mesh.advance(30_000)
    t.mesh.heal()
    await t.mesh.advance(20_000)
    assert.deepEqual([job.code, handled], ['ok', [1]])
  })

  it('whose diskless worker dies raises an event, becomes a dead letter and frees its key', async () => {
    await using t = await setUp(2)
    const handled: unknown[] = []
    await t.nodes[1]!.agent('worker', { receive: () => new Promise(() => {}) })
    const [first, second] = [1, 2].map((n) =>
      watch(t.app.send('worker', n, { ...DURABLE, delivery: 'exactly-once', key: 'k' }))
    )
    await t.mesh.advance(1_000)
    t.mesh.crash(1)
    await t.nodes[2]!.agent('worker', { receive: ({ data }) => void handled.push(data) })
    await t.mesh.advance(90_000)
    assert.deepEqual([first?.code, second?.code, handled], ['ERR_WORKER_LOST', 'ok', [2]])
    assert.ok(t.eventsOf('jobs-waiting').some(({ reason }) => reason === 'worker-lost'))
  })
})

describe('isolation', () => {
  it('lets new jobs pass postponed ones, which cost no retry [slow]', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', {
      receive: ({ data }, ctx) => void (data === 'later' && ctx.attempt < 4 && ctx.postpone(60_000))
    })
    const later = range(600).map(() => watch(t.app.send('worker', 'later', { ...DURABLE, maxRetries: 0 })))
    const now = watch(t.app.send('worker', 'now', DURABLE))
    await t.mesh.advance(5_000)
    assert.deepEqual([now.code, codes(later)], ['ok', ['pending']])
    await t.mesh.advance(190_000)
    assert.deepEqual(codes(later), ['ok'])
  })

  it('keeps a backlog of large jobs from delaying large jobs of another type [slow]', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', { receive: { slow: () => t.mesh.sleep(10_000), quick: () => {} } })
    const send = (type: string) =>
      watch(t.app.send('worker', new Uint8Array(4 * 2 ** 20), { type, durable: true, maxRetries: 0 }))
    const slow = range(18).map(() => send('slow'))
    await t.mesh.advance(1_000)
    const quick = send('quick')
    await t.mesh.advance(2_000)
    assert.equal(quick.code, 'ok')
    await t.mesh.advance(190_000)
    assert.deepEqual(codes(slow), ['ok'])
  })

  it('opens no circuit for timeouts of requests that began before an answered one', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', { handle: { ask: ({ data }) => t.mesh.sleep(data) } })
    const ask = (ms: number) => watch(t.app.request('worker', ms, { type: 'ask' }))
    const lost = range(10).map(() => ask(60_000))
    await t.mesh.advance(1_000)
    ask(0)
    await t.mesh.advance(4_100)
    const next = ask(0)
    await t.mesh.advance(100)
    assert.deepEqual([codes(lost), next.code, t.eventsOf('circuit-opened')], [['ERR_TIMEOUT'], 'ok', []])
  })

  it('opens a circuit for timeouts only to the same caller, type and deadline', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', { handle: { slow: ({ data }) => t.mesh.sleep(data), quick: () => 1 } })
    const other = await t.nodes[0]!.agent('other')
    const ask = (agent: Agent, type: string, ms: number, timeout: number) =>
      watch(agent.request('worker', ms, { type, timeout }))
    for (const _ of range(5)) ask(t.app, 'slow', 1_000, 100)
    await t.mesh.advance(150)
    const calls = [
      ask(t.app, 'slow', 0, 100),
      ask(other, 'slow', 0, 100),
      ask(t.app, 'quick', 0, 100),
      ask(t.app, 'slow', 0, 5_000)
    ]
    await t.mesh.advance(100)
    assert.deepEqual(
      calls.map(({ code }) => code),
      ['ERR_CIRCUIT_OPEN', 'ok', 'ok', 'ok']
    )
  })
})

describe('retryDelay and maxRetryDelay', () => {
  it('space the retries', async () => {
    await using t = await setUp(1)
    let runs = 0
    await t.nodes[1]!.agent('worker', { receive: () => assert.fail(`run ${++runs}`) })
    const job = watch(t.app.send('worker', 0, { ...DURABLE, retryDelay: 10_000, maxRetryDelay: 20_000 }))
    const seen = []
    for (const ms of [9_900, 3_000, 17_000, 3_000, 17_000, 3_000]) seen.push(await t.mesh.advance(ms).then(() => runs))
    assert.deepEqual([seen, job.code], [[1, 2, 2, 3, 3, 4], 'ERR_MAX_RETRIES'])
  })

  it('fail a message at once if its ttl ends before the retry', async () => {
    await using t = await setUp(1)
    await t.nodes[1]!.agent('worker', { receive: () => assert.fail() })
    const job = watch(t.app.send('worker', 0, { ...JOB, retryDelay: 10_000, ttl: 5_000 }))
    await t.mesh.advance(100)
    assert.equal(job.code, 'ERR_TTL')
  })

  it('reject invalid values', async () => {
    await using t = await setUp(0)
    for (const options of [{ retryDelay: -1 }, { retryDelay: '1s' }, { retryDelay: 500, maxRetryDelay: 100 }])
      await assert.rejects(t.app.send('worker', 0, options as object), { code: 'ERR_CONFIG' })
  })
})
