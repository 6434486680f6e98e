import assert from 'node:assert/strict'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { Agent, Node } from '../../../src/index.ts'
import type { NodeEvent } from '../../../src/node/events.ts'
import type { Subscription } from '../../../src/pubsub/common/types.ts'
import { readVacancies } from '../../../src/pubsub/core/queue-vacancies.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'
import { record } from '../../kit/record.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'

const POOL = { queue: 'pool', delivery: 'at-least-once' } as const
const MIB = 2 ** 20
const range = (length: number, from = 0): number[] => Array.from({ length }, (_, i) => from + i)

interface Member {
  readonly agent: Agent
  subscription: Subscription
  readonly started: unknown[]
  readonly finished: unknown[]
}

type Handler = (message: Message) => unknown

let serial = 0

function fail(): never {
  throw new Error('cannot do it')
}

/** Adds a member whose loop starts again after an error, on a new subscription if `resubscribes`. */
async function join(mesh: Mesh, node: number, handle: Handler = () => {}, resubscribes = false): Promise<Member> {
  const agent = await mesh.nodes[node]!.agent(`worker-${++serial}`)
  const member: Member = { agent, subscription: agent.subscribe('jobs', POOL), started: [], finished: [] }
  await member.subscription.ready
  const work = async (): Promise<void> => {
    for await (const message of member.subscription) {
      member.started.push(message.data)
      await handle(message)
      member.finished.push(message.data)
    }
  }
  const again = (): unknown => {
    if (resubscribes) {
      void member.subscription.close()
      member.subscription = agent.subscribe('jobs', POOL)
    }
    return work().catch(again)
  }
  void work().catch(again)
  return member
}

async function publish(mesh: Mesh, jobs: unknown[], options = {}, node = 0): Promise<void> {
  const agent = await mesh.nodes[node]!.agent(`planner-${++serial}`)
  for (const job of jobs) await agent.publish('jobs', job, options)
}

function eventsOf(node: Node) {
  const { all } = record(node.events())
  return <K extends NodeEvent['kind']>(kind: K) =>
    all.filter((event): event is Extract<NodeEvent, { kind: K }> => event.kind === kind)
}

const lettersOf = (mesh: Mesh, node = 0) => mesh.run(Array.fromAsync(mesh.nodes[node]!.deadLetters.list()))
const total = (events: { messages: number }[]): number => events.reduce((sum, { messages }) => sum + messages, 0)

describe('a queue group without a member', () => {
  const exits: Record<string, (mesh: Mesh, member: Member) => Promise<void>> = {
    'node.stop()': (mesh) => mesh.nodes[1]!.stop(),
    'agent.close()': (_, { agent }) => agent.close(),
    'subscription.close()': (_, { subscription }) => subscription.close()
  }
  for (const [name, exit] of Object.entries(exits)) {
    it(`collects every kind of publication after ${name}`, async () => {
      await using mesh = await createMesh({ nodes: 3, controlPlane: { voters: [0] } })
      const events = eventsOf(mesh.nodes[0]!)
      await exit(mesh, await join(mesh, 1))
      await mesh.advance(120_000)
      const kinds = [{}, { delivery: 'at-least-once' }, { waitFor: { subscribers: 1 } }, { ordering: 'total' }]
      for (const [job, options] of kinds.entries()) await publish(mesh, [job], options)
      await mesh.advance(10_000)
      const stalled = mesh.nodes[0]!.metrics().find(({ name }) => name === 'phoenix_queue_stalled_seconds')
      assert.equal(Math.round(stalled!.values[0]!.value), 10)
      const successor = await join(mesh, 2)
      await mesh.advance(1_000)
      assert.deepEqual(successor.started, range(4))
      assert.deepEqual(
        events('queue-waiting').map(({ reason }) => reason),
        ['no-members']
      )
    })
  }

  it('collects at a publisher that starts during the gap, until the original deadline [slow]', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const first = await join(mesh, 1)
    mesh.crash(0)
    await first.subscription.close()
    await mesh.advance(60_000)
    await mesh.restart(0)
    await mesh.advance(3_000)
    await publish(mesh, range(3))
    const successor = await join(mesh, 2)
    await mesh.advance(1_000)
    assert.deepEqual(successor.started, range(3))

    await successor.subscription.close()
    await mesh.advance(500_000)
    await mesh.restart(0)
    await mesh.advance(110_000)
    await publish(mesh, range(3))
    const late = await join(mesh, 2)
    await mesh.advance(1_000)
    assert.deepEqual(late.started, [])
  })

  it('keeps more than its window, and reports all that it drops at the end [slow]', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const events = eventsOf(mesh.nodes[0]!)
    await (await join(mesh, 0)).subscription.close()
    await publish(mesh, Array(10).fill(new Uint8Array(4 * MIB)), { timeout: 0 })
    await mesh.advance(610_000)
    const dropped = (reason: string): number => total(events('queue-dropped').filter((one) => one.reason === reason))
    assert.deepEqual([dropped('backlog-full'), dropped('no-members')], [0, 10])
    assert.equal((await (await mesh.nodes[0]!.agent('late')).publish('jobs', 0)).subscribers, 0)
  })

  it('ignores invalid vacancies from other nodes', () => {
    const valid = ['pool', 'jobs.>', 5]
    const invalid = [null, ['', 'jobs', 5], ['pool', 'a..b', 5], ['pool', 'jobs', Number.NaN], [1, 2, 3]]
    assert.deepEqual([readVacancies([...invalid, valid]), readVacancies('x')], [[valid], []])
  })
})

describe('a queue group that nobody reads', () => {
  it('reports the wait, and blocks a publication for a bounded time [slow]', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const events = eventsOf(mesh.nodes[0]!)
    const agent = await mesh.nodes[0]!.agent('both')
    agent.subscribe('jobs', POOL)
    await publish(mesh, [0])
    await mesh.advance(120_000)
    await publish(mesh, Array(12).fill(new Uint8Array(4 * MIB)))
    await mesh.advance(1_000)
    const blocked = agent.publish('jobs', new Uint8Array(4 * MIB)).catch(({ code }) => code)
    await mesh.advance(61_000)
    assert.equal(await blocked, 'ERR_TIMEOUT')
    assert.deepEqual(
      events('queue-waiting').map(({ reason }) => reason),
      ['no-progress', 'backlog-full']
    )
    assert.deepEqual(events('queue-dropped'), [])
  })
})

describe('the dead letters of a queue group', () => {
  for (const size of [1, 2, 5]) {
    it(`take the poison publications of ${size} members, while the others are processed`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const events = eventsOf(mesh.nodes[0]!)
      const members: Member[] = []
      for (const i of range(size)) members.push(await join(mesh, 1 + (i % 2), ({ data }) => data === 'bad' && fail()))
      await publish(mesh, [...Array(7).fill('bad'), ...range(20)])
      await mesh.advance(10_000)
      assert.equal(members.flatMap(({ finished }) => finished).length, 20)
      assert.equal(members.flatMap(({ started }) => started).length, 20 + 7 * 4)
      assert.deepEqual(
        (await lettersOf(mesh)).map(({ agent, queue, code, attempts, data }) => [agent, queue, code, attempts, data]),
        Array(7).fill(['pool', { name: 'pool', topic: 'jobs' }, 'ERR_MAX_RETRIES', 4, 'bad'])
      )
      assert.deepEqual([events('dead-letter').length, events('queue-poisoned').length], [7, 7])
    })
  }

  it('take a publication that kills every member', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    for (const node of range(3, 1)) {
      await join(mesh, node, () => {
        mesh.crash(node)
        return new Promise(() => {})
      })
    }
    await publish(mesh, [7])
    await mesh.advance(120_000)
    assert.deepEqual(
      (await lettersOf(mesh)).map(({ code, attempts }) => [code, attempts]),
      [['ERR_POISON', 3]]
    )
  })

  const large = new Uint8Array(6 * MIB).fill(1)
  for (const [name, options, data] of [
    ['an expired', { ttl: 20_000 }, 'text'],
    ['a signed', { sign: true }, 'text'],
    ['an encrypted', { sign: true, encrypt: true }, 'text'],
    ['a large', {}, large]
  ] as const) {
    it(`replay ${name} publication after a restart, to that group only${data === large ? ' [slow]' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 2, disks: true })
      let isBroken = true
      let security: Message['security']
      const member = await join(mesh, 1, (message) => {
        security = message.security
        if (isBroken) fail()
      })
      const others = [record(member.agent.subscribe('jobs')), record(member.agent.subscribe('jobs', { queue: 'b' }))]
      await mesh.advance(1_000)
      await publish(mesh, [data], options)
      await mesh.advance(30_000)
      await mesh.restart(0)
      await mesh.advance(3_000)
      const { deadLetters } = mesh.nodes[0]!
      await assert.rejects(mesh.run(deadLetters.replay((await lettersOf(mesh))[0]!.id)), { code: 'ERR_MAX_RETRIES' })
      const letters = await lettersOf(mesh)
      assert.equal(letters.length, 1)
      assert.ok(Buffer.from(letters[0]!.data).equals(Buffer.from(data)))
      isBroken = false
      await mesh.run(deadLetters.replay(letters[0]!.id))
      assert.deepEqual([member.finished.length, ...others.map(({ all }) => all.length)], [1, 1, 1])
      assert.equal(security?.key !== undefined, 'sign' in options)
      assert.deepEqual(await lettersOf(mesh), [])
    })
  }

  it('stay when a replay finds no member', async () => {
    await using mesh = await createMesh({ nodes: 1 })
    const member = await join(mesh, 0, fail)
    await publish(mesh, [7])
    await mesh.advance(5_000)
    await member.subscription.close()
    const { id } = (await lettersOf(mesh))[0]!
    const replay = () => mesh.nodes[0]!.deadLetters.replay(id).catch(({ code }) => code)
    const duringGap = replay()
    await mesh.advance(610_000)
    assert.deepEqual([await duringGap, await replay()], ['ERR_NO_RESPONDERS', 'ERR_NO_RESPONDERS'])
    assert.equal((await lettersOf(mesh)).length, 1)
  })

  for (const way of ['handed over', 'totally ordered']) {
    it(`are kept by the member if the publication was ${way}`, async () => {
      await using mesh = await createMesh({ nodes: 2, controlPlane: { voters: [1] } })
      let isBroken = true
      const member = await join(mesh, 1, ({ data }) => (data === 'slow' ? mesh.sleep(10_000) : isBroken && fail()))
      await publish(mesh, ['slow', 'bad'], way === 'totally ordered' ? { ordering: 'total' } : {})
      await mesh.nodes[0]!.stop()
      await mesh.advance(20_000)
      assert.deepEqual(member.started, ['slow', ...Array(4).fill('bad')])
      isBroken = false
      await mesh.run(mesh.nodes[1]!.deadLetters.replay((await lettersOf(mesh, 1))[0]!.id))
      assert.deepEqual(member.finished, ['slow', 'bad'])
    })
  }
})

describe('a broken member of a queue group', () => {
  for (const resubscribes of [false, true]) {
    it(`is ejected and fails no publication twice${resubscribes ? ', even if it subscribes again' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const events = eventsOf(mesh.nodes[0]!)
      const broken = await join(mesh, 1, fail, resubscribes)
      const healthy = await join(mesh, 2, () => mesh.sleep(1_000))
      await publish(mesh, range(60))
      await mesh.advance(70_000)
      assert.equal(healthy.finished.length, 60)
      assert.equal(new Set(broken.started).size, broken.started.length)
      assert.ok(broken.started.length <= 10, `${broken.started.length} runs`)
      assert.equal(events('queue-member-ejected')[0]?.peer, String(mesh.nodes[1]!.peerId))
    })
  }

  for (const count of [1, 20])
    it(`does not use up the retries of ${count} publications while the healthy member restarts`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      await join(mesh, 1, fail)
      const healthy = await join(mesh, 2)
      await publish(mesh, range(4))
      await mesh.advance(1_000)
      await healthy.agent.close()
      await publish(mesh, range(count))
      await mesh.advance(45_000)
      const successor = await join(mesh, 2)
      await mesh.advance(1_000)
      assert.deepEqual([successor.finished.length, await lettersOf(mesh)], [count, []])
    })

  it('gets no share of the backlog of a stopping publisher', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    await join(mesh, 1, () => mesh.sleep(600).then(() => fail()))
    const healthy = await join(mesh, 2, () => mesh.sleep(300))
    await publish(mesh, range(20))
    await mesh.advance(700)
    await mesh.nodes[0]!.stop()
    await mesh.advance(30_000)
    assert.ok(healthy.finished.length >= 19, `${healthy.finished.length} finished`)
  })

  it('does not hold up a retry after its loop has ended', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    await (await mesh.nodes[1]!.agent('idle')).subscribe('jobs', POOL).ready
    const member: Member = await join(mesh, 2, () => member.started.length === 1 && fail())
    await publish(mesh, [7])
    await mesh.advance(15_000)
    assert.deepEqual(member.finished, [7])
  })
})

describe('a queue group whose members all fail', () => {
  const failing = (mesh: Mesh) =>
    mesh.nodes[0]!.metrics().find(({ name }) => name === 'phoenix_queue_failing')!.values[0]!.value

  for (const duration of [10_000, 600_000]) {
    it(`probes for ${duration} ms and loses nothing${duration > 10_000 ? ' [slow]' : ''}`, async () => {
      await using mesh = await createMesh({ nodes: 3 })
      const events = eventsOf(mesh.nodes[0]!)
      let isDown = false
      const members = [await join(mesh, 1, () => isDown && fail()), await join(mesh, 2, () => isDown && fail())]
      const count = (list: 'started' | 'finished'): number => members.flatMap((member) => member[list]).length
      await publish(mesh, range(600))
      await mesh.advance(1_000)
      isDown = true
      await publish(mesh, range(1_000))
      await mesh.advance(3_000)
      const before = count('started')
      await mesh.advance(duration - 3_000)
      const probes = count('started') - before
      assert.ok(Math.abs(probes / (duration / 1_000 - 3) - 1) < 0.2, `${probes} probes`)
      assert.deepEqual([failing(mesh), events('queue-waiting').map(({ reason }) => reason)], [1, ['failing']])
      isDown = false
      await mesh.advance(2_000)
      assert.deepEqual([count('finished'), failing(mesh), await lettersOf(mesh)], [1_600, 0, []])
    })
  }

  it('loses nothing if each failure takes longer than the retry delay', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const upAt = mesh.now + 10_000
    const member = await join(mesh, 1, () => mesh.now < upAt && mesh.sleep(1_000).then(fail))
    await publish(mesh, range(20))
    await mesh.advance(15_000)
    assert.deepEqual([member.finished.length, await lettersOf(mesh)], [20, []])
  })

  it('runs the good publications behind a bad batch, and gives up on the bad ones', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const member = await join(mesh, 1, ({ data }) => data === 'bad' && fail())
    await publish(mesh, [...Array(30).fill('bad'), ...range(30)])
    await mesh.advance(3_000)
    assert.equal(member.finished.length, 30)
    await mesh.advance(120_000)
    assert.deepEqual([(await lettersOf(mesh)).length, member.started.length], [30, 30 + 30 * 4])
  })

  it('judges the members of each pattern separately', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await join(mesh, 1, fail)
    const agent = await mesh.nodes[0]!.agent('other')
    const { all } = record(agent.subscribe('mail', POOL))
    await publish(mesh, range(20))
    for (const i of range(100)) {
      await agent.publish('mail', i)
      await mesh.advance(50)
    }
    assert.deepEqual([all.length, failing(mesh), await lettersOf(mesh)], [100, 1, []])
  })

  it('does not wait for the probes that a filter rejects', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const agent = await mesh.nodes[1]!.agent('picky')
    const subscription = agent.subscribe('jobs', { ...POOL, filter: ({ data }) => data % 10 === 0 })
    await subscription.ready
    const upAt = mesh.now + 5_000
    let finished = 0
    const work = async (): Promise<void> => {
      for await (const _ of subscription) finished += mesh.now < upAt ? fail() : 1
    }
    const again = (): Promise<void> => work().catch(again)
    void again()
    await publish(mesh, range(300))
    await mesh.advance(8_000)
    assert.equal(finished, 30)
  })
})

describe('an interrupted run of a queue group', () => {
  it('costs nothing when a graceful stop makes the loop throw', async () => {
    await using mesh = await createMesh({ nodes: [{ limits: { maxRetries: 0, maxCrashes: 1 } }, {}, {}, {}] })
    for (const node of [1, 2]) {
      const aborted = Promise.withResolvers<void>()
      const member = await join(mesh, node, () => aborted.promise)
      if (node === 1) await publish(mesh, [7])
      await mesh.advance(1_000)
      assert.deepEqual(member.started, [7])
      aborted.reject(new Error('aborted'))
      await (node === 1 ? mesh.nodes[node]!.stop() : member.agent.close())
    }
    const last = await join(mesh, 3)
    await mesh.advance(1_000)
    assert.deepEqual([last.finished, await lettersOf(mesh)], [[7], []])
  })

  for (const [duration, maxCrashes] of [
    [200_000, 3],
    [200_000, 1],
    [21_000, 3],
    [35_000, 3]
  ] as const) {
    for (const { seeds, label } of seedTiers(range(4, 1), maxCrashes === 1 ? 1 : 0)) {
      it(`is adopted after outages of the publisher with runs of ${duration} ms and maxCrashes ${maxCrashes} ${label}`, async () => {
        for (const seed of seeds) {
          await using mesh = await createMesh({ nodes: [{ limits: { maxCrashes } }, {}, {}, {}], seed })
          const members: Member[] = []
          for (const node of range(3, 1)) members.push(await join(mesh, node, () => mesh.sleep(duration)))
          await publish(mesh, range(2))
          for (let outage = 0; outage < 4; outage++) {
            await mesh.advance(20_000)
            mesh.partition([0], range(3, 1))
            await mesh.advance(20_000)
            mesh.heal()
          }
          await mesh.advance(120_000)
          assert.deepEqual(members.flatMap(({ started }) => started).sort(), range(2), `seed ${seed}`)
          assert.deepEqual(await lettersOf(mesh), [])
        }
      })
    }
  }
})

describe('large publications of a queue group', () => {
  it('wait for room on the link to several members [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const events = eventsOf(mesh.nodes[0]!)
    const members: Member[] = []
    for (const _ of range(6)) members.push(await join(mesh, 1, () => mesh.sleep(100)))
    const noise = Uint8Array.from({ length: 4 * MIB }, () => Math.random() * 256)
    await publish(mesh, Array(6).fill(noise))
    await mesh.advance(3_000)
    assert.deepEqual([members.flatMap(({ finished }) => finished).length, events('undelivered')], [6, []])
  })
})

describe('an idle member of a queue group', () => {
  it("gets a publication at once that has crossed another member's stop", async () => {
    await using mesh = await createMesh({ nodes: 3, latency: [5, 5] })
    const members = [await join(mesh, 1), await join(mesh, 2)]
    await publish(mesh, range(4))
    await mesh.advance(1_000)
    await publish(mesh, [new Uint8Array(2 * MIB), new Uint8Array(2 * MIB)])
    await mesh.nodes[2]!.stop({ timeout: 200 })
    await mesh.advance(500)
    assert.equal(members.flatMap(({ finished }) => finished).length, 6)
  })

  it("gets other retries while a publication's last one is delayed", async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const { started } = await join(mesh, 1, ({ data }) => data === 'good' || fail())
    const runs = (data: string) => started.filter((one) => one === data).length
    await publish(mesh, ['good', 'first'])
    while (runs('first') < 3) await mesh.advance(10)
    await publish(mesh, ['second'])
    await mesh.advance(2_000)
    assert.deepEqual([runs('first'), runs('second')], [3, 3])
  })
})
