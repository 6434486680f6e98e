import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

/** 32 of these fill a link's window. */
const PAYLOAD = Uint8Array.from({ length: 32_768 }, (_, i) => Math.imul(i * i, 2_654_435_761) >>> 24)
const SMALL = { maxQueue: { messages: 40, bytes: 2 ** 21 } }
/** One cursor may hold 80 messages of this log, or 94 with the publications of handlers. */
const SMALL_LOG = { messages: 100 }

async function setUp(size: number, retention = {}) {
  const mesh = await createMesh({
    nodes: Array.from({ length: size }, () => ({ logger: false, compression: false, limits: { retention } })),
    seed: 1
  })
  const troubles = []
  const watch = async (node) => {
    for await (const event of node.events()) if (/gap|dead-letter|overflow/.test(event.kind)) troubles.push(event)
  }
  for (const node of mesh.nodes) void watch(node)
  let agents = 0
  const agentOn = (node: number) => mesh.nodes[node].agent(`agent-${agents++}`)
  return {
    mesh,
    troubles,
    agentOn,
    /** Subscribes a handler that publishes to the topics that `next` names. */
    async stage(node: number, pattern: string, next, { delay = 1, publishing = {}, ...options } = {}) {
      const agent = await agentOn(node)
      const stage = { agent, handled: 0, longestQueue: 0 }
      const subscription = agent.subscribe(
        pattern,
        async ({ subject, data }) => {
          stage.longestQueue = Math.max(stage.longestQueue, subscription.stats().queued)
          await mesh.sleep(delay)
          for (const topic of next(subject)) await agent.publish(topic, data, publishing)
          stage.handled++
        },
        options
      )
      await mesh.run(subscription.ready)
      return stage
    },
    burst(agent, topic: string, count: number, data: unknown = PAYLOAD) {
      const burst = { published: 0 }
      const run = async () => {
        for (; burst.published < count; burst.published++) await agent.publish(topic, data)
      }
      run().catch((error) => error.code === 'ERR_STOPPED' || troubles.push(error))
      return burst
    },
    async expect(seconds: number, actual: () => number[], expected: number[]) {
      for (let i = 0; i < seconds && `${actual()}` !== `${expected}`; i++) await mesh.advance(1_000)
      assert.deepEqual(troubles, [])
      assert.deepEqual(actual(), expected)
    },
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]()
  }
}

const priced = (topic: string) => (topic === 'orders.created' ? ['orders.priced'] : [])

describe('pubsub: handlers that publish', () => {
  it('work off a burst on their own pattern with default options', async () => {
    await using t = await setUp(2)
    const pricing = await t.stage(1, 'orders.>', priced)
    t.burst(await t.agentOn(0), 'orders.created', 3_000, 1)
    await t.expect(7, () => [pricing.handled], [6_000])
  })

  for (const [title, options] of Object.entries({
    'one at a time': {},
    'with concurrency': { concurrency: 8 },
    'with acknowledgements': { publishing: { delivery: 'at-least-once' } },
    'with encryption': { publishing: { encrypt: true } }
  })) {
    it(`hold back their own agent's burst while they feed themselves, ${title}`, async () => {
      await using t = await setUp(1, SMALL_LOG)
      const pricing = await t.stage(0, 'orders.>', priced, { ...SMALL, ...options })
      const burst = t.burst(pricing.agent, 'orders.created', 500, 1)
      await t.mesh.advance(1)
      assert.ok(burst.published < 150, `${burst.published} published`)
      await t.expect(3, () => [pricing.handled], [1_000])
      assert.ok(pricing.longestQueue <= 40, `${pricing.longestQueue} queued`)
    })
  }

  for (const [title, nodes, options] of [
    ['on one node', [0, 0, 0], {}],
    ['on two nodes', [0, 1, 0], {}],
    ['on three nodes [slow]', [0, 1, 2], {}],
    ['and await acknowledgements [slow]', [0, 1, 2], { publishing: { delivery: 'at-least-once' } }]
  ]) {
    it(`feed each other in a ring ${title}`, async () => {
      await using t = await setUp(Math.max(...nodes) + 1)
      const own = { ...SMALL, ...options }
      const a = await t.stage(nodes[0], 'a.*', (topic) => (topic === 'a.new' ? ['b', 'b'] : []), own)
      const b = await t.stage(nodes[1], 'b', () => ['c'], { ...own, delay: 3 })
      const c = await t.stage(nodes[2], 'c', () => ['a.done', 'a.done'], own)
      t.burst(await t.agentOn(nodes[2]), 'a.new', 200)
      await t.expect(20, () => [a.handled, b.handled, c.handled], [1_000, 400, 400])
    })
  }

  for (const [title, nodes, options] of [
    ['on one node', [0, 0, 0], {}],
    ['on two nodes', [0, 1, 0], {}],
    ['on three nodes', [0, 1, 2], {}],
    ['of queue groups', [0, 1, 2], { queue: 'workers' }],
    ['of subscriptions with `from`', [0, 1, 2], { from: 'now' }]
  ]) {
    it(`pass a burst that exceeds the log around a ring ${title}`, async () => {
      await using t = await setUp(Math.max(...nodes) + 1, SMALL_LOG)
      const own = (name) => ({ ...SMALL, ...options, ...(options.queue && { queue: name }) })
      const a = await t.stage(nodes[0], 'a.*', (topic) => (topic === 'a.new' ? ['b'] : []), own('a'))
      const b = await t.stage(nodes[1], 'b', () => ['c'], { ...own('b'), delay: 3 })
      const c = await t.stage(nodes[2], 'c', () => ['a.done'], own('c'))
      t.burst(await t.agentOn(nodes[2]), 'a.new', 600, 1)
      await t.expect(20, () => [a.handled, b.handled, c.handled], [1_200, 600, 600])
    })
  }

  for (const nodes of [1, 2]) {
    it(`shed messages at most once rather than block each other forever, on ${nodes} node(s)`, async () => {
      await using t = await setUp(nodes)
      const options = { delivery: 'at-most-once', overflow: 'reject', maxQueue: { messages: 10 } }
      const a = await t.stage(0, 'a.*', (topic) => (topic === 'a.new' ? Array(4).fill('b') : []), options)
      const b = await t.stage(nodes - 1, 'b', () => ['a.done'], options)
      const burst = t.burst(b.agent, 'a.new', 100)
      await t.mesh.advance(120_000)
      assert.equal(burst.published, 100)
      assert.deepEqual(new Set(t.troubles.splice(0).map(({ kind }) => kind)), new Set(['overflow']))
      const before = [a.handled, b.handled]
      t.burst(b.agent, 'a.new', 1)
      await t.expect(1, () => [a.handled, b.handled], [before[0] + 5, before[1] + 4])
    })
  }

  it('form a chain whose stages share the streams between two nodes', async () => {
    await using t = await setUp(2)
    const stages = []
    for (const i of [0, 1, 2, 3]) stages.push(await t.stage(i % 2, `s${i}`, () => [`s${i + 1}`, `s${i + 1}`], SMALL))
    t.burst(await t.agentOn(0), 's0', 80)
    await t.expect(10, () => stages.map(({ handled }) => handled), [80, 160, 320, 640])
  })

  it('feed their own queue group while a burst fills the log', async () => {
    await using t = await setUp(1, SMALL_LOG)
    const pricing = await t.stage(0, 'orders.>', priced, { queue: 'pricing', delay: 20 })
    t.burst(await t.agentOn(0), 'orders.created', 300, 1)
    await t.expect(15, () => [pricing.handled], [600])
  })

  it('feed their own queue group with more than its window', async () => {
    await using t = await setUp(1)
    const next = (topic) => [...priced(topic), ...priced(topic)]
    const pricing = await t.stage(0, 'orders.>', next, { queue: 'pricing', delay: 20 })
    t.burst(await t.agentOn(0), 'orders.created', 25, Buffer.concat(Array(32).fill(PAYLOAD)))
    await t.expect(8, () => [pricing.handled], [75])
  })

  it('pass backpressure up a chain, and lose nothing behind a stage that takes 20 s for a message', async () => {
    await using t = await setUp(2, { messages: 25 })
    const first = await t.stage(0, 'first', () => ['second'], SMALL)
    await t.stage(1, 'second', () => ['model'], SMALL)
    const model = await t.stage(0, 'model', () => [], { ...SMALL, delay: 20_000 })
    const burst = t.burst(await t.agentOn(0), 'first', 1_000)
    await t.mesh.advance(300_000)
    assert.deepEqual(t.troubles, [])
    assert.ok(burst.published < 200, `${burst.published} published`)
    assert.ok(
      first.longestQueue <= 40 && model.longestQueue <= 40 + 32,
      `${first.longestQueue} and ${model.longestQueue} queued`
    )
  })

  it('get an error when a cycle has filled the log, and then finish every accepted message', async () => {
    await using t = await setUp(1, SMALL_LOG)
    const crawler = await t.agentOn(0)
    let [accepted, handled, refusal] = [1, 0, undefined]
    const crawl = async () => {
      handled++
      try {
        for (let i = 0; i < 3 && refusal === undefined; i++, accepted++) await crawler.publish('pages', PAYLOAD)
      } catch (error) {
        refusal = error
      }
    }
    await t.mesh.run(crawler.subscribe('pages', crawl, SMALL).ready)
    t.burst(crawler, 'pages', 1)
    await t.mesh.advance(70_000)
    assert.equal(refusal?.code, 'ERR_TIMEOUT')
    assert.match(refusal.message, /log is full, because the subscription of agent "agent-0" to "pages"/)
    assert.partialDeepStrictEqual(refusal.details.subscription, { agent: 'agent-0', pattern: 'pages' })
    assert.ok(accepted > SMALL_LOG.messages, `${accepted} accepted`)
    assert.equal(handled, accepted)
  })

  it('are retried if they do not catch that error', async () => {
    await using t = await setUp(1, SMALL_LOG)
    // The log has room for the pages of one section, but not for those of both.
    const next = (topic) => ({ site: ['section', 'section'], section: Array(70).fill('page'), page: [] })[topic]
    const crawler = await t.stage(0, '*', next, SMALL)
    t.burst(crawler.agent, 'site', 1)
    await t.mesh.advance(120_000)
    assert.deepEqual(t.troubles, [])
    // A retry repeats the publications that its first attempt had made.
    assert.ok(crawler.handled > 143, `${crawler.handled} handled`)
  })

  it("hold back their own agent's burst if they are only slow", async () => {
    await using t = await setUp(1, SMALL_LOG)
    const model = await t.stage(0, 'model', () => [], { delay: 5_200 })
    const burst = t.burst(model.agent, 'model', 100_000, 1)
    await t.mesh.advance(120_000)
    assert.deepEqual(t.troubles, [])
    assert.ok(burst.published < 2_000, `${burst.published} published`)
  })

  it('may be loops', async () => {
    await using t = await setUp(2)
    const pricing = await t.agentOn(1)
    const orders = pricing.subscribe('orders.>', { delivery: 'at-least-once' })
    await t.mesh.run(orders.ready)
    let handled = 0
    void (async () => {
      for await (const { subject } of orders) {
        await t.mesh.sleep(1)
        for (const topic of priced(subject)) await pricing.publish(topic, 1)
        handled++
      }
    })().catch((error) => t.troubles.push(error))
    t.burst(await t.agentOn(0), 'orders.created', 1_500, 1)
    await t.expect(15, () => [handled], [3_000])
  })

  for (const [title, path] of [
    ['an agent on their node', [0]],
    ['an agent on another node', [1]],
    ['a chain of agents', [1, 0]]
  ]) {
    it(`may leave the publishing to ${title}`, async () => {
      await using t = await setUp(2)
      const patient = { type: 'price', timeout: 600_000 }
      for (const [i, node] of path.entries()) {
        const agent = await t.mesh.nodes[node].agent(`hop-${i}`, {
          handle: {
            price: async () => {
              if (i + 1 < path.length) await agent.request(`hop-${i + 1}`, null, patient)
              else for (const _ of [1, 2]) await agent.publish('orders.priced', PAYLOAD)
            }
          }
        })
      }
      const pricing = await t.agentOn(0)
      let handled = 0
      const handler = async ({ subject }) => {
        if (subject === 'orders.created') await pricing.request('hop-0', null, patient)
        handled++
      }
      await t.mesh.run(pricing.subscribe('orders.>', handler, SMALL).ready)
      t.burst(await t.agentOn(1), 'orders.created', 60, 1)
      await t.expect(30, () => [handled], [180])
    })
  }

  it('feed each other over sockets', async () => {
    await using one = await createNode({ logger: false })
    await using two = await createNode({ logger: false, bootstrap: one.multiaddrs })
    await Promise.all([one.ready({ peers: 1 }), two.ready({ peers: 1 })])
    const [fetcher, parser] = [await one.agent('fetcher'), await two.agent('parser')]
    const done = Promise.withResolvers()
    const seen = []
    const forward =
      (agent, topic) =>
      async ({ data: { page } }) => {
        if (seen.push(page) === 1_023) done.resolve()
        if (page < 512) for (const next of [2 * page, 2 * page + 1]) await agent.publish(topic, { page: next, PAYLOAD })
      }
    const options = { maxQueue: { messages: 20 } }
    await fetcher.subscribe('links', forward(fetcher, 'pages'), options).ready
    await parser.subscribe('pages', forward(parser, 'links'), options).ready
    await parser.publish('links', { page: 1 })
    await done.promise
    assert.equal(new Set(seen).size, 1_023)
  })
})
