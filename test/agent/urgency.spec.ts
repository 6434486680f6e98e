import assert from 'node:assert/strict'
import type { SendOptions } from '../../src/messaging/types.ts'
import { numbers } from '../kit/numbers.ts'
import { gate, withMesh } from './fixtures.ts'

const LIMITS = { mailbox: { messages: 8, highWatermark: 4, lowWatermark: 1 } }
/** More than the initial concurrency limit. */
const MANY = 1_100

/** An urgent message arrives while the handler is busy with the first of many. */
for (const [where, sender] of [
  ['on the same node', 0],
  ['on another node', 1]
] as const) {
  describe(`urgent work from ${where}`, () => {
    for (const delivery of ['at-least-once', 'at-most-once'] as const) {
      it(`overtakes the queues of sender and receiver (${delivery})`, async () => {
        await withMesh({ nodes: [{ limits: LIMITS }, {}] }, async (mesh) => {
          const handled: unknown[] = []
          const { open, passed } = gate()
          const receive = async ({ data }: { data: unknown }) => {
            handled.push(data)
            await passed
          }
          await mesh.run(mesh.nodes[0]!.agent('worker', { receive }))
          const agent = await mesh.run(mesh.nodes[sender]!.agent('sender'))
          const send = (data: unknown, options: SendOptions = {}) =>
            agent.send('worker', data, { delivery, ...options })
          const jobs = numbers(delivery === 'at-least-once' ? MANY : 100).map((i) => send(i, { timeout: 60_000 }))
          await mesh.advance(100)
          const urgent = [
            send('in its place', { priority: 'critical', ordering: 'causal', timeout: 60_000 }),
            send('high', { priority: 'high' }),
            send('critical', { priority: 'critical' }),
            send('of a type that is', { type: 'phoenix.cluster.topology.update', delivery })
          ]
          await mesh.advance(100)
          open()
          await mesh.run(Promise.all([...jobs, ...urgent]))
          await mesh.advance(100)
          assert.deepEqual(handled.slice(0, 4), [0, 'critical', 'high', 'of a type that is'])
          assert.deepEqual(handled.slice(4, 20), numbers(20).slice(1, 17))
          assert.equal(handled.length, jobs.length + urgent.length)
        })
      })
    }

    it('overtakes queued requests', async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const handled: unknown[] = []
        const { open, passed } = gate()
        const work = async ({ data }: { data: unknown }) => {
          handled.push(data)
          await passed
        }
        const worker = await mesh.run(mesh.nodes[0]!.agent('worker'))
        worker.handle('work', work, { concurrency: 1 })
        const agent = await mesh.run(mesh.nodes[sender]!.agent('sender'))
        const ask = (data: unknown, priority?: 'critical' | 'high') =>
          agent.request('worker', data, { type: 'work', priority, timeout: 60_000 })
        const jobs = numbers(MANY).map((i) => ask(i))
        await mesh.advance(100)
        const urgent = [ask('high', 'high'), ask('critical', 'critical')]
        await mesh.advance(100)
        open()
        await mesh.run(Promise.all([...jobs, ...urgent]))
        assert.deepEqual(handled.slice(0, 4), [0, 'critical', 'high', 1])
      })
    })
  })
}

describe('urgent messages', () => {
  it('are subject to backpressure, without loss', async () => {
    await withMesh({ nodes: [{ limits: LIMITS }, {}] }, async (mesh) => {
      const handled: unknown[] = []
      const { open, passed } = gate()
      const receive = async ({ data }: { data: unknown }) => {
        handled.push(data)
        await passed
      }
      await mesh.run(mesh.nodes[0]!.agent('worker', { receive, overflow: 'drop-oldest' }))
      const agent = await mesh.run(mesh.nodes[1]!.agent('sender'))
      const slow = mesh.nodes[0]!.events()
      const sent = numbers(100).map((i) => agent.send('worker', i, { priority: 'high' }))
      assert.equal((await mesh.run(slow.next())).value.kind, 'slow-consumer')
      open()
      await mesh.run(Promise.all(sent))
      assert.deepEqual(handled, numbers(100))
      assert.equal(mesh.nodes[0]!.counters().droppedOldest, 0)
    })
  })
})
