import assert from 'node:assert/strict'
import type { Message } from '../../protocols/envelope/message/message.ts'
import type { Agent } from '../../src/agent/agent.ts'
import type { Context } from '../../src/agent/types.ts'
import { withMesh } from './fixtures.ts'

const traceOf = (message: Message): string => message.trace!.traceparent.split('-')[1]!
const spanOf = (message: Message): string => message.trace!.traceparent.split('-')[2]!

/** Agent a on node 0 starts, b on node 1 forwards with every pattern, and c on node 2 receives. */
describe('the trace of a message', () => {
  const ways: Record<string, (b: Agent) => void> = {
    'a plain handler': (b) => void b.receive('go', (message) => void b.send('c', message.data)),
    'an async handler, after an await': (b) =>
      void b.receive('go', async (message) => {
        await Promise.resolve()
        await b.send('c', message.data)
      }),
    'an async handler that asks': (b) =>
      void b.receive('go', async (message) => {
        await Promise.resolve()
        await b.request('c', message.data, { type: 'ask' })
      }),
    'a handler of requests, after an await': (b) =>
      void b.handle('go', async (message) => {
        await Promise.resolve()
        await b.send('c', message.data)
      }),
    'a generator': (b) =>
      void b.handle('go', async function* (message) {
        yield 1
        await b.send('c', message.data)
        yield 2
      }),
    'a plain generator': (b) =>
      void b.handle('go', function* (message) {
        yield 1
        void b.send('c', message.data)
        yield 2
      }),
    'a promise of a generator': (b) =>
      void b.handle('go', async (message) => {
        await Promise.resolve()
        return (async function* () {
          yield 1
          await b.send('c', message.data)
        })()
      })
  }
  for (const [name, pass] of Object.entries(ways)) {
    for (const hosts of [
      [0, 1, 2],
      [0, 0, 0]
    ]) {
      it(`goes through ${name}, ${hosts[1] === 0 ? 'on one node' : 'across two hops'}`, async () => {
        await withMesh({ nodes: 3 }, async (mesh) => {
          const heard: Message[] = []
          const middle: Message[] = []
          const keep = (message: Message) => void heard.push(message)
          await mesh.run(mesh.nodes[hosts[2]!]!.agent('c', { receive: keep, handle: { ask: keep } }))
          const b = await mesh.run(mesh.nodes[hosts[1]!]!.agent('b'))
          const noting = Object.assign(Object.create(b) as Agent, {
            receive: (type: string, handler: (message: Message, ctx: Context) => unknown) =>
              b.receive(type, new Proxy(handler, { apply: noted })),
            handle: (type: string, handler: (message: Message, ctx: Context) => unknown) =>
              b.handle(type, new Proxy(handler, { apply: noted })),
            send: b.send.bind(b),
            request: b.request.bind(b)
          })
          function noted(target: (...parameters: unknown[]) => unknown, self: unknown, given: unknown[]): unknown {
            middle.push(given[0] as Message)
            return Reflect.apply(target, self, given)
          }
          pass(noting)
          const a = await mesh.run(mesh.nodes[hosts[0]!]!.agent('a'))
          for (let i = 0; i < 3; i++) {
            if (name.includes('generator')) {
              for await (const _ of run(mesh, a.stream('b', i, { type: 'go' }))) void _
            } else if (name.includes('requests')) {
              await mesh.run(a.request('b', i, { type: 'go' }))
            } else {
              await mesh.run(a.send('b', i, { type: 'go', delivery: 'at-least-once' }))
            }
            await mesh.advance(100)
          }
          assert.equal(heard.length, 3)
          assert.equal(new Set(heard.map(traceOf)).size, 3, 'one trace for each beginning')
          for (const [i, message] of heard.entries()) {
            assert.equal(traceOf(message), traceOf(middle[i]!))
            assert.notEqual(spanOf(message), spanOf(middle[i]!))
          }
        })
      })
    }
  }

  const PARENT = { traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', tracestate: 'rojo=1' }

  it('continues an explicit parent in every pattern and propagates the sampled flag', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const heard: Message[] = []
      const keep = (message: Message) => void heard.push(message)
      await mesh.run(mesh.nodes[1]!.agent('c', { receive: keep, handle: { ask: keep, one: keep, two: keep } }))
      const a = await mesh.run(mesh.nodes[0]!.agent('a'))
      const news = a.subscribe('news')
      await mesh.run(news.ready)
      const named = { trace: { ...PARENT, baggage: 'a=1' } }
      await mesh.run(a.send('c', 0, { ...named, delivery: 'at-most-once' }))
      await mesh.run(a.send('c', 0, named))
      await mesh.run(a.send('c', 0, { ...named, to: 'all' }))
      heard.push(await mesh.run(a.request('c', 0, { ...named, type: 'ask' })))
      for await (const _ of run(mesh, a.stream('c', 0, { ...named, type: 'ask' }))) void _
      await mesh.run(a.publish('news', 0, named))
      for await (const message of run(mesh, news)) {
        heard.push(message)
        // A subscription loop is not a handler, so it must pass the parent trace explicitly.
        await mesh.run(a.send('c', 0, { trace: message.trace }))
        break
      }
      const stages = [
        { name: 'one', agent: 'c' },
        { name: 'two', agent: 'c' }
      ]
      const pipeline = await mesh.run(mesh.nodes[0]!.pipeline('p', { stages }))
      await mesh.run(pipeline.send(0, named))
      await mesh.run(mesh.nodes[1]!.pipelines.get('p').send(0, named))
      for await (const _ of run(mesh, pipeline.process([0], named))) void _
      await mesh.advance(100)
      assert.equal(heard.length, 14)
      for (const { trace } of heard) {
        assert.match(trace!.traceparent, /^00-0af7651916cd43dd8448eb211c80319c-.{16}-01$/)
        assert.equal(trace!.tracestate, 'rojo=1')
      }
      assert.equal(new Set(heard.map(spanOf)).size, heard.length)
    })
  })

  it('ignores an empty carrier and rejects an invalid one', async () => {
    await withMesh({ nodes: 1 }, async (mesh) => {
      const heard: Message[] = []
      const a = await mesh.run(mesh.nodes[0]!.agent('a', { receive: (message) => void heard.push(message) }))
      await mesh.run(a.send('a', 0, { trace: {} }))
      assert.equal(traceOf(heard[0]!), heard[0]!.id.replaceAll('-', ''))
      for (const trace of [PARENT.traceparent, null, { traceparent: 'x' }, { ...PARENT, tracestate: '!' }]) {
        const refused = { code: 'ERR_INVALID_MESSAGE', details: { attribute: 'trace' } }
        await assert.rejects(a.send('a', 0, { trace: trace as object }), refused)
        await assert.rejects(a.publish('a', 0, { trace: trace as object }), refused)
      }
    })
  })

  it('covers all stages and attempts of a pipeline item, and the handler that fed it', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const heard: Message[] = []
      const one = (message: Message) => {
        if (heard.push(message) === 1) throw new Error('once more')
      }
      await mesh.run(mesh.nodes[1]!.agent('c', { handle: { one, two: (message) => void heard.push(message) } }))
      const stages = [
        { name: 'one', agent: 'c' },
        { name: 'two', agent: 'c' }
      ]
      const pipeline = await mesh.run(mesh.nodes[0]!.pipeline('p', { stages }))
      for await (const _ of run(mesh, pipeline.process([0, 1]))) void _
      assert.equal(heard.length, 5)
      assert.equal(new Set(heard.map(traceOf)).size, 2, 'one trace for each item')
      heard.length = 0
      for (const node of mesh.nodes) {
        const feeder = await mesh.run(node.agent('feeder'))
        feeder.receive(async (message) => {
          heard.push(message)
          await node.pipelines.get('p').send(0)
        })
        await mesh.run(feeder.send({ name: 'feeder', peer: node.peerId }, 0))
        assert.equal(new Set(heard.splice(0).map(traceOf)).size, 1)
      }
    })
  })

  it('ends with its handler, so later messages start a new trace', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const heard: Message[] = []
      await mesh.run(mesh.nodes[1]!.agent('c', { receive: (message) => void heard.push(message) }))
      const b = await mesh.run(mesh.nodes[0]!.agent('b', { receive: () => {} }))
      await mesh.run(b.send('b', 0, { delivery: 'at-least-once' }))
      await mesh.run(b.send('c', 1, { delivery: 'at-least-once' }))
      await mesh.run(b.send('c', 2, { delivery: 'at-least-once' }))
      assert.notEqual(traceOf(heard[0]!), traceOf(heard[1]!))
    })
  })
})

/** Lets time pass between the elements of a stream. */
async function* run<T>(mesh: { run<R>(promise: Promise<R>): Promise<R> }, items: AsyncIterable<T>): AsyncGenerator<T> {
  const iterator = items[Symbol.asyncIterator]()
  for (;;) {
    const { done, value } = await mesh.run(iterator.next())
    if (done === true) return
    yield value
  }
}
