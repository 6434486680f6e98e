import assert from 'node:assert/strict'
import type { SubscribeOptions, Subscription } from '../../../src/pubsub/common/types.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'

const RELIABLE = { delivery: 'at-least-once' } as const
const range = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i)

interface Worker {
  subscription: Subscription
  started: number[]
}

let serial = 0

async function join(
  mesh: Mesh,
  node: number,
  options: SubscribeOptions = {},
  duration = (_job: number) => 0,
  pattern = 'jobs.>'
): Promise<Worker> {
  const agent = await mesh.nodes[node]!.agent(`worker-${++serial}`)
  const subscription = agent.subscribe(pattern, { queue: 'pool', ...options })
  await subscription.ready
  const started: number[] = []
  void (async () => {
    for await (const { data } of subscription) {
      started.push(data)
      if (duration(data) > 0) await mesh.sleep(duration(data))
    }
  })()
  return { subscription, started }
}

async function publish(mesh: Mesh, node: number, jobs: number[], options = {}, topic = 'jobs.new'): Promise<void> {
  const agent = await mesh.nodes[node]!.agent(`planner-${++serial}`)
  await Promise.all(jobs.map((job) => agent.publish(topic, job, options)))
}

function started(...workers: Worker[]): number[] {
  return workers.flatMap((worker) => worker.started).sort((a, b) => a - b)
}

describe('queue groups', () => {
  for (const [name, options] of Object.entries({
    plain: {},
    sealed: { encrypt: true, sign: true },
    'totally ordered': { ordering: 'total' }
  })) {
    it(`give each ${name} publication to one member of each group`, async () => {
      await using mesh = await createMesh({ nodes: 3, controlPlane: { voters: [0] } })
      const pool = [await join(mesh, 0), await join(mesh, 1), await join(mesh, 2, RELIABLE, () => 0, 'jobs.*')]
      const others = [await join(mesh, 1, { queue: 'audit' }), await join(mesh, 1, { queue: undefined })]
      await publish(mesh, 0, range(60), options)
      await mesh.advance(3_000)
      assert.deepEqual(started(...pool), range(60))
      assert.ok(pool.every((worker) => worker.started.length > 0))
      for (const other of others) assert.deepEqual(started(other), range(60))
    })

    if (name === 'totally ordered') continue
    it(`offer a ${name} publication that one member filters out to the others`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const a = await join(mesh, 0, { filter: ({ data }) => data % 3 === 0 })
      const b = await join(mesh, 1, { filter: ({ data }) => data % 3 === 1 })
      await publish(mesh, 0, range(9), options)
      await mesh.advance(3_000)
      assert.deepEqual(
        [started(a), started(b)],
        [
          [0, 3, 6],
          [1, 4, 7]
        ]
      )
    })
  }

  it('hold what every filter rejects for ten minutes after a member has left', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const drops: unknown[] = []
    void (async () => {
      for await (const event of mesh.nodes[0]!.events())
        if (event.kind === 'queue-dropped') drops.push([event.reason, event.messages])
    })()
    const third = (n: number): SubscribeOptions => ({ ...RELIABLE, filter: ({ data }) => data % 3 === n })
    const stays = await join(mesh, 1, third(0))
    await (await join(mesh, 1, third(1))).subscription.close()
    await mesh.advance(1_000)
    await publish(mesh, 0, range(9))
    await mesh.advance(590_000)
    const returned = await join(mesh, 1, third(1))
    await mesh.advance(1_000)
    assert.deepEqual([started(stays), started(returned), drops], [[0, 3, 6], [1, 4, 7], []])
    await mesh.advance(12_000)
    await publish(mesh, 0, [11, 12])
    await mesh.advance(2_000)
    assert.deepEqual([started(stays), drops], [[0, 3, 6, 12], [['filtered', 3]]])
  })

  it('share the backlogs of several publishers with members that join later', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const pool = [await join(mesh, 0, RELIABLE, () => 120_000)]
    for (const node of range(3)) await publish(mesh, node, range(3, 3 * node))
    for (const node of [1, 2]) pool.push(await join(mesh, node, RELIABLE, () => 120_000))
    await mesh.advance(245_000)
    assert.deepEqual(
      pool.map((worker) => worker.started.length),
      [3, 3, 3]
    )
    assert.deepEqual(started(...pool), range(9))
  })

  it('return prefetched messages when a fast member meets a slow message', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const duration = (job: number): number => (job === 300 ? 600_000 : 0)
    const pool = [await join(mesh, 1, {}, duration), await join(mesh, 2, {}, duration)]
    await publish(mesh, 0, range(600))
    await mesh.advance(3_000)
    assert.deepEqual(started(...pool), range(600))
  })

  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    for (const end of ['closes', 'crashes']) {
      it(`keep ${delivery} delivery when the only member ${end} and another joins`, async () => {
        await using mesh = await createMesh({ nodes: 3 })
        const first = await join(mesh, 1, { delivery }, (job) => (job === 1 ? 600_000 : 0))
        await publish(mesh, 0, range(4))
        await mesh.advance(1_000)
        if (end === 'closes') await first.subscription.close()
        else mesh.crash(1)
        await mesh.advance(30_000)
        const second = await join(mesh, 2, { delivery })
        await mesh.advance(1_000)
        assert.deepEqual([first.started, second.started], [[0, 1], delivery === 'at-least-once' ? [1, 2, 3] : [2, 3]])
      })
    }
  }

  it('report a backlog that no member comes back for', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const events = record(mesh.nodes[0]!.events())
    const worker = await join(mesh, 0, RELIABLE, () => 1_000)
    await publish(mesh, 0, range(4))
    await worker.subscription.close()
    await mesh.advance(610_000)
    assert.equal(
      events.all.reduce((sum, event) => sum + (event.kind === 'queue-dropped' ? event.messages : 0), 0),
      4
    )
  })

  it('skip members that the rules of either node exclude', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    const allow = (action: 'host' | 'publish' | 'subscribe', from: string, to: string) =>
      ({ effect: 'allow', action, from, to }) as const
    const hosts = [1, 2].map((i) => allow('host', String(mesh.nodes[i]!.peerId), '*'))
    const pool = [await join(mesh, 1), await join(mesh, 2), await join(mesh, 3)]
    mesh.nodes[0]!.authority.use([allow('publish', '*', 'jobs.>'), allow('subscribe', 'worker', 'jobs.>'), ...hosts])
    mesh.nodes[2]!.authority.use([allow('subscribe', '*', 'jobs.>')])
    await publish(mesh, 0, range(9))
    await mesh.advance(3_000)
    assert.deepEqual(
      pool.map((worker) => started(worker)),
      [range(9), [], []]
    )
  })

  it('do not report the nodes that repeat a vacancy and may not subscribe', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const worker = String(mesh.nodes[2]!.peerId)
    for (const node of mesh.nodes) node.authority.use([{ effect: 'allow', action: '*', from: worker, to: '*' }])
    await join(mesh, 2, { delivery: 'at-least-once' })
    await mesh.advance(1_000)
    await mesh.run(mesh.nodes[2]!.stop())
    await mesh.advance(3_000)
    assert.deepEqual([mesh.nodes[0]!.counters().forbidden, mesh.nodes[1]!.counters().forbidden], [0, 0])
  })

  it('count as one subscription for waitFor', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await Promise.all([join(mesh, 1), join(mesh, 1)])
    const planner = await mesh.nodes[0]!.agent('planner')
    const { subscribers, path } = await planner.publish('jobs.new', 0, { waitFor: { subscribers: 1 } })
    assert.deepEqual([subscribers, path], [1, 'direct'])
  })

  it('reject bad names and options that do not apply', async () => {
    await using mesh = await createMesh({ nodes: 1, disks: true })
    const agent = await mesh.nodes[0]!.agent('worker')
    const names = ['', 7, null, 'q'.repeat(129)].map((queue) => ({ queue }))
    for (const options of [
      ...names,
      { durable: true, name: 'a' },
      { from: { after: [], time: 0 } },
      { overflow: 'reject' }
    ]) {
      assert.throws(() => agent.subscribe('jobs', { queue: 'pool', ...options } as SubscribeOptions), {
        code: 'ERR_CONFIG',
        details: { key: 'queue' }
      })
    }
  })
})

describe('a poison publication [slow]', () => {
  for (const [maxCrashes, failure] of [
    [3, 'crash'],
    [2, 'restart'],
    [2, 'throw']
  ] as const) {
    it(`is given up after ${maxCrashes} members ${failure}, and its batch is not`, async () => {
      const limits = failure === 'throw' ? { maxRetries: maxCrashes - 1 } : { maxCrashes }
      await using mesh = await createMesh({ nodes: range(5).map(() => ({ limits })) })
      const events = record(mesh.nodes[0]!.events())
      const finished = new Set<number>()
      const fatal: string[] = []
      const work = async (node: number, subscription: Subscription): Promise<void> => {
        await using jobs = subscription
        for await (const { data, id } of jobs) {
          if (data === 150) {
            fatal.push(id)
            if (failure !== 'throw') mesh.crash(node)
            if (failure === 'restart') await mesh.restart(node)
            throw new Error('poison')
          }
          finished.add(data)
        }
      }
      for (const node of range(4, 1)) {
        const jobs = (await mesh.nodes[node]!.agent('worker')).subscribe('jobs.>', { queue: 'pool', ...RELIABLE })
        await jobs.ready
        work(node, jobs).catch(() => {})
      }
      await publish(mesh, 0, range(300), { encrypt: failure === 'throw' })
      await mesh.advance(60_000)
      assert.deepEqual([fatal.length, finished.size], [maxCrashes, 299])
      const reports = events.all.filter((event) => event.kind === 'queue-poisoned')
      assert.deepEqual(
        reports.map(({ topic, id, crashes }) => [topic, id, crashes]),
        [['jobs.new', fatal[0], maxCrashes]]
      )
    })
  }

  it('is not suspected when members are closed, or all cut off at once', async () => {
    await using mesh = await createMesh({ nodes: 5 })
    for (const node of range(4, 1)) {
      const worker = await join(mesh, node, RELIABLE, () => 600_000)
      if (node === 1) await publish(mesh, 0, [7])
      await mesh.advance(1_000)
      assert.deepEqual(worker.started, [7])
      await worker.subscription.close()
    }
    for (const node of range(4, 1)) await join(mesh, node, RELIABLE, () => 600_000)
    await mesh.advance(1_000)
    mesh.partition([0], range(4, 1))
    await mesh.advance(30_000)
    const local = await join(mesh, 0, RELIABLE)
    await mesh.advance(1_000)
    assert.deepEqual(local.started, [7])
  })
})

describe('a queue group member that drains', () => {
  for (const [where, node] of Object.entries({ "the publisher's node": 0, 'another node': 1 })) {
    it(`finishes its message when its agent closes on ${where}, and can still publish`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const agent = await mesh.nodes[node]!.agent('worker')
      const jobs = agent.subscribe('jobs.>', { queue: 'pool', ...RELIABLE })
      await jobs.ready
      const finished: number[] = []
      const loop = (async () => {
        for await (const { data } of jobs) {
          await mesh.sleep(12_000)
          await agent.publish('results', data)
          finished.push(data)
        }
      })()
      await publish(mesh, 0, range(3))
      await mesh.advance(300)
      await agent.close()
      assert.deepEqual(finished, [0])
      await mesh.run(loop)
      const successor = await join(mesh, 2, RELIABLE)
      await mesh.advance(1_000)
      assert.deepEqual(started(successor), [1, 2])
    })
  }

  it('finishes a long message when its node stops', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const leaving = await join(mesh, 1, RELIABLE, () => 12_000)
    await publish(mesh, 0, range(3))
    await mesh.advance(300)
    const staying = await join(mesh, 2, RELIABLE)
    await mesh.nodes[1]!.stop()
    await mesh.advance(1_000)
    assert.deepEqual([leaving.started, started(staying)], [[0], [1, 2]])
  })

  it('gives its message to another member when close() times out', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const agent = await mesh.nodes[1]!.agent('worker')
    const jobs = agent.subscribe('jobs.>', { queue: 'pool', ...RELIABLE })
    await jobs.ready
    await publish(mesh, 0, [7])
    await mesh.run(jobs[Symbol.asyncIterator]().next())
    const other = await join(mesh, 2, RELIABLE)
    await agent.close({ timeout: 2_000 })
    await mesh.advance(1_000)
    assert.deepEqual(other.started, [7])
  })
})
