import assert from 'node:assert/strict'
import { createNode, type Message, type Ordering } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'

const LISTEN = ['/ip4/127.0.0.1/tcp/0']
/** The extra delay between a and c in each direction, in ms. */
const SLOW = 100

/** Three hosts with a slow path between a and c. */
async function triangle() {
  const stack = new AsyncDisposableStack()
  const c = stack.use(await createNode({ name: 'c', listen: LISTEN }))
  const way = stack.use(await delayProxy(Number(String(c.multiaddrs[0]).split('/')[4]), SLOW))
  const slow = `/ip4/127.0.0.1/tcp/${way.port}/p2p/${c.peerId}`
  const a = stack.use(await createNode({ name: 'a', listen: LISTEN, bootstrap: [slow] }))
  await a.ready({ peers: 1 })
  const b = stack.use(
    await createNode({ name: 'b', listen: LISTEN, bootstrap: [a, c].map((n) => String(n.multiaddrs[0])) })
  )
  await Promise.all([a, b, c].map((node) => node.ready({ peers: 2 })))
  return { a, b, c, [Symbol.asyncDispose]: () => stack.disposeAsync() }
}

describe('causal order over libp2p', () => {
  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    const run = async (ordering: Ordering) => {
      await using hosts = await triangle()
      const { a, b, c } = hosts
      const options = { delivery, ordering }
      const came: Message[] = []
      const both = Promise.withResolvers<void>()
      await c.agent('last', {
        receive: (message) => {
          came.push(message)
          if (came.length === 2) both.resolve()
        }
      })
      const middle = await b.agent('middle')
      middle.receive((message) => void middle.send('last', `after ${message.data}`, options))
      const first = await a.agent('first')
      const sent = [first.send('last', 'm1', options), first.send('middle', 'm1', options)]
      await both.promise
      await Promise.all(sent)
      return {
        data: came.map(({ data }) => data),
        waited: came.map(({ causality }) => causality),
        first: String(a.peerId)
      }
    }

    it(`delivers a delayed message before its causal successors: ${delivery} [fast]`, async () => {
      const { data, waited, first } = await run('causal')
      assert.deepEqual(data, ['m1', 'after m1'])
      assert.deepEqual(waited, [undefined, { dependencies: { [first]: 1 } }])
    })

    it(`lets successors overtake it without causal ordering: ${delivery} [slow]`, async () => {
      assert.deepEqual((await run('none')).data, ['after m1', 'm1'])
    })
  }

  it('delivers held-back messages before a node stops', async () => {
    await using hosts = await triangle()
    const { a, b, c } = hosts
    const came: unknown[] = []
    await c.agent('last', { receive: ({ data }) => void came.push(data), handle: { here: () => true } })
    const middle = await b.agent('middle')
    const relayed = Promise.withResolvers<void>()
    const once = { delivery: 'at-most-once' } as const
    middle.receive(({ data }) => middle.send('last', `after ${data}`, once).then(() => relayed.resolve()))
    const first = await a.agent('first')
    const sent = [first.send('last', 'm1'), first.send('middle', 'm1')]
    await relayed.promise
    // This unordered request uses the same stream. Its reply proves that the earlier message has arrived and is held.
    await middle.request('last', undefined, { type: 'here' })
    assert.deepEqual(came, [])
    await c.stop()
    assert.deepEqual(came, ['m1', 'after m1'])
    await Promise.allSettled(sent)
  })

  it('across publications and messages [slow]', async () => {
    await using hosts = await triangle()
    const { a, b, c } = hosts
    const last = await c.agent('last')
    const topic = last.subscribe('news', { delivery: 'at-most-once' })
    const middle = await b.agent('middle')
    const reliable = middle.subscribe('news', { delivery: 'at-least-once' })
    await Promise.all([topic.ready, reliable.ready])
    const received = Promise.withResolvers<number>()
    last.receive(() => received.resolve(topic.stats().received))
    const first = await a.agent('first')
    await first.publish('news', 'm1', { type: 'phoenix.agent.event.publish' })
    for await (const _ of reliable) break
    await middle.send('last', 'after m1')
    assert.equal(await received.promise, 1)
  })
})
