import assert from 'node:assert/strict'
import type { Agent, HandlerOptions, NodeEvent, Receipt, Receiver } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { numbers } from '../../kit/numbers.ts'
import { SLOW } from '../../kit/slow.ts'
import { eventsOf, settlementOf, withMesh } from '../fixtures.ts'

type Cycle = Extract<NodeEvent, { kind: 'send-cycle' }>
type Work = (self: Agent, ...given: Parameters<Receiver>) => unknown

interface Stage {
  readonly mesh: Mesh
  /** Registers an agent with a `receive` handler on the node `i`. */
  add(i: number, name: string, work: Work, options?: HandlerOptions): Promise<Agent>
  /** Sends from an agent that is in no cycle. */
  start(...given: Parameters<Agent['send']>): ReturnType<typeof settlementOf>
  /** Asserts that exactly these cycles are reported within 10 s, and that nothing follows for five minutes. */
  reports(...cycles: string[][]): Promise<Cycle[]>
}

const ignore = (): void => {}
const LONG = { timeout: 3_600_000 }
const FAST_ON_SEVERAL_NODES = ['of two agents ends, and is reported once', 'with a free instance in the cycle']

for (const [where, nodes] of [
  ['one node', 1],
  ['several nodes', 3]
] as const) {
  const tierOf = (title: string): string => (nodes === 1 || FAST_ON_SEVERAL_NODES.includes(title) ? '' : ' [slow]')
  const test = (title: string, work: (stage: Stage) => Promise<unknown>): unknown =>
    it(SLOW.test(title) ? title : title + tierOf(title), () =>
      withMesh({ nodes, disks: true }, async (mesh) => {
        const events = numbers(nodes).map((i) => eventsOf(mesh, i))
        const found = (): Cycle[] => events.flat().filter((event) => event.kind === 'send-cycle')
        const user = await mesh.nodes[0]!.agent('user')
        await work({
          mesh,
          add: async (i, name, work, options) => {
            const agent = await mesh.nodes[i % nodes]!.agent(name)
            return agent.receive((message, ctx) => work(agent, message, ctx), options)
          },
          start: (...given) => settlementOf(user.send(...given)),
          reports: async (...cycles) => {
            for (const ms of [10_000, 300_000]) {
              await mesh.advance(ms)
              const reported = found().map(({ agents }) => agents.toSorted())
              assert.deepEqual(reported.sort(), cycles)
            }
            return found()
          }
        })
      })
    )

  describe(`a cycle of awaited sends on ${where}`, () => {
    test('of two agents ends, and is reported once', async ({ add, start, reports }) => {
      const sent: Receipt[] = []
      const received: unknown[] = []
      await add(0, 'a', async (a, { data }) =>
        data === 'goal' ? sent.push(await a.send('b', 1)) : received.push(data)
      )
      await add(1, 'b', async (b) => sent.push(await b.send('a', 'done')))
      const jobs = [start('a', 'goal'), start('a', 'goal')]
      const [{ keyed, resolved }] = (await reports(['a', 'b'])) as [Cycle]
      assert.deepEqual([...jobs.map(({ status }) => status), keyed, resolved], ['fulfilled', 'fulfilled', false, true])
      assert.deepEqual(
        sent.map(({ status }) => status),
        ['sent', 'delivered', 'sent', 'delivered']
      )
      const { id, status } = await sent[0]!.settled
      assert.deepEqual([id, status, received], [sent[0]!.id, 'delivered', ['done', 'done']])
    })

    test('leaves the failure of its newest send to `settled`', async ({ add, start, reports }) => {
      const sent: Receipt[] = []
      await add(1, 'a', async (a, { data }, ctx) => {
        if (data === 0) sent.push(...(await Promise.all([a.send('a', 1), a.send('a', 2, { key: 'k' })])))
        else ctx.term()
      })
      const job = start('a', 0)
      await reports(['a'])
      assert.deepEqual([job.status, sent.length], ['fulfilled', 2])
      await assert.rejects(sent[0]!.settled, { code: 'ERR_TERMINATED' })
    })

    test('remains if the handler awaits the outcome of its send', async ({ add, start, reports }) => {
      await add(1, 'a', async (a) => await (await a.send('a', 1, { durable: true })).settled)
      const job = start('a', 0)
      const [cycle] = await reports(['a'])
      assert.deepEqual([job.status, cycle!.resolved], ['pending', false])
    })

    test('ends at an older send if its newest wait is a request', async ({ mesh, add, reports }) => {
      const a = await mesh.nodes[0]!.agent('a')
      a.handle('*', async ({ data }) => data === 0 && (await a.send('b', 1)).status, { concurrency: 1 })
      await add(1, 'b', (b) => b.request('a', 1, LONG))
      const user = await mesh.nodes[0]!.agent('caller')
      const reply = settlementOf(user.request('a', 0, LONG))
      await reports(['a', 'b'])
      assert.equal(reply.value?.data, 'sent')
    })

    test('of one agent is reported', async ({ add, start, reports }) => {
      await add(1, 'a', (a) => a.send('a', 1))
      start('a', 0)
      await reports(['a'])
    })

    test('of four agents is reported without an agent that only waits for it', async ({ add, start, reports }) => {
      for (const [i, name] of ['a', 'b', 'c', 'd'].entries()) await add(i, name, (self) => self.send('bcda'[i]!, 1))
      await add(2, 'outsider', (self) => self.send('a', 1))
      start('outsider', 0)
      await reports(['a', 'b', 'c', 'd'])
    })

    test('is reported if two independent messages start it', async ({ mesh, add, start, reports }) => {
      await add(0, 'a', (a) => mesh.sleep(100).then(() => a.send('b', 1)))
      await add(1, 'b', (b) => mesh.sleep(100).then(() => b.send('a', 1)))
      for (const name of ['a', 'b']) start(name, 0)
      await reports(['a', 'b'])
    })

    test('is reported separately from another one', async ({ add, start, reports }) => {
      await add(0, 'a', (a) => Promise.all([a.send('b', 1), a.send('c', 1)]))
      await add(1, 'b', (b) => b.send('a', 1))
      await add(2, 'c', (c) => c.send('c', 1))
      start('a', 0)
      await reports(['a', 'b'], ['c'])
    })

    for (const [name, call] of Object.entries<(a: Agent) => Promise<unknown>>({
      'a request': (a) => a.request('b', 1, LONG),
      'a request that times out after the default 5 s': (a) => a.request('b', 1),
      'a stream': (a) => Array.fromAsync(a.stream('b', 1)),
      'gather()': (a) => Array.fromAsync(a.gather('b', 1, LONG))
    })) {
      test(`through ${name} is reported`, async ({ mesh, add, start, reports }) => {
        await add(0, 'a', (a, { data }) => data === 0 && call(a))
        const b = await mesh.nodes[1 % nodes]!.agent('b')
        b.handle('*', async () => void (await b.send('a', 1)))
        start('a', 0)
        await reports(['a', 'b'])
      })
    }

    test('of requests that take every default slot is reported [slow]', async ({ mesh, reports }) => {
      const a = await mesh.nodes[0]!.agent('a')
      a.handle('*', async () => await a.request('a', 1, LONG))
      a.request('a', 0, LONG).catch(ignore)
      await reports(['a'])
    })

    for (const [name, call] of Object.entries<(a: Agent) => Promise<unknown>>({
      'a durable send': async (a) => await (await a.send('b', 1, { durable: true })).settled,
      'a scheduled send': async (a) => await (await a.send('b', 1, { delay: 100 })).settled,
      'an exactly-once send': (a) => a.send('b', 1, { delivery: 'exactly-once' }),
      'a send to all': (a) => a.send('b', 1, { to: 'all' }),
      'a wrapped promise': (a) => new Promise((resolve, reject) => void a.send('b', 1).then(resolve, reject)),
      'a chained promise': async (a) => await a.send('b', 1).then(ignore).catch(ignore).finally(ignore)
    })) {
      test(`through ${name} is reported`, async ({ add, start, reports }) => {
        await add(0, 'a', (a, { data }) => data === 0 && call(a))
        await add(1, 'b', (b) => b.send('a', 1))
        start('a', 0)
        await reports(['a', 'b'])
      })
    }

    test('is reported when all of several slots are taken', async ({ mesh, add, start, reports }) => {
      await add(0, 'a', (a) => mesh.sleep(100).then(() => a.send('b', 1)), { concurrency: 3 })
      await add(1, 'b', (b) => b.send('a', 1), { concurrency: 8 })
      for (const n of numbers(3)) start('a', n)
      await reports(['a', 'b'])
    })

    test('is reported when a send waits for its own key', async ({ add, start, reports }) => {
      for (const i of [1, 2]) await add(i, 'a', (a) => a.send('a', 1, { key: 'k' }), { concurrency: 8 })
      start('a', 0, { key: 'k' })
      assert.equal((await reports(['a']))[0]!.keyed, true)
    })

    test('is reported when its key is held by a handler of another type', async ({ add, start, reports }) => {
      const a = await add(0, 'a', (a) => a.send('a', 1, { key: 'k', type: 'other' }))
      a.receive('other', ignore)
      const job = start('a', 0, { key: 'k' })
      await reports(['a'])
      assert.equal(job.status, 'fulfilled')
    })

    test('is reported when every instance of its pools is blocked', async ({ mesh, add, start, reports }) => {
      for (const i of numbers(3)) await add(i, 'a', (a) => mesh.sleep(500).then(() => a.send('b', 1)))
      for (const i of numbers(2)) await add(i, 'b', (b) => b.send('a', 1))
      for (const n of numbers(6)) start('a', n)
      await reports(['a', 'b'])
    })

    test('is reported when it names a blocked instance of a pool', async ({ add, start, reports }) => {
      for (const i of [1, 2]) await add(i, 'a', (a) => a.send({ name: 'a', instance: a.instance }, 1))
      start('a', 0)
      await reports(['a'])
    })

    test('is reported after more sends than are watched [slow]', async ({ add, start, reports }) => {
      await add(0, 'sink', ignore)
      await add(0, 'a', async (a) => {
        await Promise.all(numbers(1_000).map((n) => a.send('sink', n)))
        await a.send('b', 1)
      })
      await add(1, 'b', (b) => b.send('a', 1))
      start('a', 0)
      await reports(['a', 'b'])
    })

    test('is not reported again for each retry', async ({ add, start, reports }) => {
      await add(0, 'a', (a, { data }) => data === 0 && a.request('b', 1, { timeout: 20_000 }))
      const b = await add(1, 'b', ignore)
      b.handle('*', async () => await (await b.send('a', 1, { durable: true })).settled)
      const job = start('a', 0)
      await reports(['a', 'b'])
      assert.equal(job.code, 'ERR_MAX_RETRIES')
    })
  })

  describe(`a healthy program on ${where} gets no cycle warning`, () => {
    test('with slow handlers that have a queue', async ({ mesh, add, start, reports }) => {
      await add(0, 'a', (a) => a.send('b', 1), { concurrency: 2 })
      await add(1, 'b', () => mesh.sleep(20_000))
      const jobs = numbers(5).map((n) => start('a', n))
      await reports()
      assert.ok(jobs.every(({ status }) => status === 'fulfilled'))
    })

    for (const [name, answer] of Object.entries<(self: Agent, to: string, n: number) => unknown>({
      'ignored sends': (self, to, n) => void self.send(to, n),
      'sends that have callbacks': (self, to, n) => void self.send(to, n).then(ignore).catch(ignore).finally(ignore),
      'ignored sends to all': (self, to, n) => void self.send(to, n, { to: 'all' }),
      'awaited at-most-once sends': (self, to, n) => self.send(to, n, { delivery: 'at-most-once' }),
      'awaited durable sends': async (self, to, n) => {
        const { settled } = await self.send(to, n, { durable: true })
        settled.then(ignore, ignore)
      }
    })) {
      test(`with slow ping-pong of ${name}`, async ({ mesh, add, start, reports }) => {
        let runs = 0
        for (const [i, name] of ['a', 'b'].entries()) {
          await add(i, name, async (self, { data }) => {
            runs++
            if (data < 5) await answer(self, 'ba'[i]!, data + 1)
            await mesh.sleep(20_000)
          })
        }
        start('a', 0)
        await reports()
        assert.equal(runs, 6)
      })
    }

    test('with a free slot in the cycle', async ({ mesh, add, start, reports }) => {
      await add(0, 'a', (a, { data }) => (data === 0 ? a.send('b', 1) : mesh.sleep(30_000)), { concurrency: 2 })
      await add(1, 'b', (b) => b.send('a', 1))
      // The second slot is busy at first, but not blocked.
      const jobs = [start('a', 1), start('a', 0)]
      await reports()
      assert.ok(jobs.every(({ status }) => status === 'fulfilled'))
    })

    test('with a free instance in the cycle', async ({ mesh, add, start, reports }) => {
      for (const i of [0, 2]) await add(i, 'a', (a, { data }) => (data === 0 ? a.send('b', 1) : mesh.sleep(30_000)))
      await add(1, 'b', (b) => b.send('a', 1))
      const job = start('a', 0)
      await reports()
      assert.equal(job.status, 'fulfilled')
    })

    test('with a send to another handler or another key of the same agent', async ({ mesh, add, start, reports }) => {
      const a = await add(1, 'a', (a) => a.send('a', 1, { type: 'slow' }))
      a.receive('slow', () => mesh.sleep(30_000))
      const work: Work = (b, { data }) => (data === 0 ? b.send('b', 1, { key: 'other' }) : mesh.sleep(30_000))
      await add(1, 'b', work, { concurrency: 2 })
      const jobs = [start('a', 0), start('b', 0, { key: 'k' })]
      await reports()
      assert.ok(jobs.every(({ status }) => status === 'fulfilled'))
    })

    test('with a handler that acknowledges before it answers', async ({ mesh, add, start, reports }) => {
      await add(0, 'a', (a, { data }) => (data === 0 ? a.send('b', 1) : mesh.sleep(30_000)))
      await add(1, 'b', (b, _, ctx) => {
        ctx.ack()
        return b.send('a', 1)
      })
      const job = start('a', 0)
      await reports()
      assert.equal(job.status, 'fulfilled')
    })

    test('with an exactly-once handler that commits before it sends', async ({ mesh, add, start, reports }) => {
      let ended = false
      const work: Work = async (a, { data }, ctx) => {
        if (data === 1) return mesh.sleep(30_000)
        await ctx.commit()
        await a.send('a', 1)
        ended = true
      }
      await add(1, 'a', work, { delivery: 'exactly-once' })
      start('a', 0)
      await reports()
      assert.ok(ended)
    })
  })
}

describe('a send that a cycle has resolved early', () => {
  for (const options of [{}, { key: 'k' }]) {
    it(`fails the stop if it has become a dead letter in memory: ${JSON.stringify(options)}`, () =>
      withMesh({ nodes: 1 }, async (mesh) => {
        const node = mesh.nodes[0]!
        const agent = await node.agent('a')
        agent.receive(({ data }, ctx) => (data === 0 ? agent.send('a', 1, options) : ctx.term()))
        await mesh.run(agent.send('a', 0))
        await mesh.advance(1_000)
        await assert.rejects(mesh.run(node.stop()), { code: 'ERR_ABANDONED', details: { deadLetters: 1 } })
      }))
  }
})
