import assert from 'node:assert/strict'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { type Authority, authority, LOOPBACK } from '../kit/certificates.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

/** Two meshes that are connected only through each other's HTTP/2 address. */
needs('openssl').describe('two meshes joined by HTTP/2', () => {
  let trust: Authority
  let east: Node
  let west: Node
  let planner: Agent
  let westerner: Agent

  before(async () => {
    trust = await authority()
    east = await join('east', {})
    west = await join('west', { [east.endpoints[0]!]: { region: 'east' } })
    planner = await west.agent('planner')
    westerner = planner
  })
  after(async () => {
    await Promise.all([east.stop(), west.stop()])
  })

  async function join(name: string, peers: Record<string, object>): Promise<Node> {
    const own = await trust.issue(`DNS:${name}.example,${LOOPBACK}`)
    return createNode({
      name,
      transports: { http2: { listen: '127.0.0.1:0', mutual: true, ca: trust.ca, ...own, peers } }
    })
  }

  it('resolve and call a remote agent by name', async () => {
    const asked: unknown[] = []
    await using worker = await east.agent('worker', {
      handle: {
        'plan.make': ({ data, trace }, { sender }) => {
          asked.push(sender.agent, trace?.traceparent.slice(3, 35))
          return { plan: data, at: new Date(0), big: 2n ** 70n }
        }
      }
    })
    await until('the name to be known', () => west.agents('worker').length === 1)
    const reply = await planner.request('worker', new Map([['job', 7]]), { type: 'plan.make' })
    assert.deepEqual(reply.data, { plan: new Map([['job', 7]]), at: new Date(0), big: 2n ** 70n })
    assert.equal(reply.type, 'plan.make.reply')
    assert.deepEqual(asked, ['west.example', reply.trace?.traceparent.slice(3, 35)])
    const { transport, ordering, format } = west.explain({ data: 1 }, 'worker')
    assert.deepEqual([transport.chosen, ordering.chosen, format.chosen], ['http2', 'none', 'json'])
    await worker.close()
    await until('the name to be gone', () => west.agents('worker').length === 0)
    await assert.rejects(planner.request('worker', 1), { code: 'ERR_NO_RESPONDERS' })
  })

  it('never pass part of a streamed request for the whole', async () => {
    const loops: string[] = []
    const reading = Promise.withResolvers<void>()
    const upload = async ({ data }) => {
      try {
        for await (const _ of data) reading.resolve()
        loops.push('complete')
      } catch {
        loops.push('threw')
      }
    }
    await using _ = await east.agent('archive', { handle: { upload } })
    const target = { name: 'archive', peer: east.endpoints[0] }
    async function* failing() {
      yield 1
      await reading.promise
      throw new Error('The disk failed.')
    }
    await assert.rejects(planner.request(target, failing(), { type: 'upload' }), /The disk failed/)
    await until('the loop to end', () => loops.length === 1)
    assert.deepEqual(loops, ['threw'])
  })

  it('deliver each message once and report rejections', async () => {
    const taken: unknown[] = []
    const [peer] = east.endpoints
    await using _ = await east.agent('clerk', {
      receive: ({ data, id }) => {
        taken.push([id, data])
        if (data === 'no') throw new Error('not today')
      }
    })
    const receipt = await planner.send({ name: 'clerk', peer }, { total: 12 }, { id: 'a' })
    assert.deepEqual([receipt.status, receipt.transport, receipt.peer], ['delivered', 'http2', peer])
    assert.deepEqual(taken, [['a', { total: 12 }]])
    await until('the name to be known', () => west.agents('clerk').length === 1)
    const receipts = await planner.send('clerk', 'to all', { to: 'all', id: 'b' })
    assert.deepEqual([receipts.map(({ peer }) => peer), taken.at(-1)], [[peer], ['b', 'to all']])
    await assert.rejects(planner.send({ name: 'clerk', peer }, 'no', { maxRetries: 0 }), { code: 'ERR_MAX_RETRIES' })
    await assert.rejects(planner.send({ name: 'nobody', peer }, 1, { maxRetries: 0 }), {
      code: /ERR_(MAX_RETRIES|NO_RESPONDERS)/
    })
  })

  it('report rejections of unacknowledged messages', async () => {
    const [peer] = east.endpoints
    const events = west.events()
    const { status } = await planner.send({ name: 'nobody', peer }, 1, { delivery: 'at-most-once' })
    assert.equal(status, 'sent')
    for await (const event of events) {
      if (event.kind !== 'dropped') continue
      assert.deepEqual([event.agent, event.code], ['nobody', 'ERR_NO_RESPONDERS'])
      break
    }
    assert.equal(west.counters().dropped, 1)
  })

  it('refuse messages that require agent keys', async () => {
    const taken: unknown[] = []
    await using _ = await east.agent('bank', { receive: ({ data }) => void taken.push(data), handle: { pay: () => 1 } })
    await until('the name to be known', () => west.agents('bank').length === 1)
    const why = { code: 'ERR_UNTRUSTED', message: /outside the mesh, where agents have no keys/ }
    for (const asked of [{ sign: true }, { authenticate: true }, { encrypt: true }]) {
      await assert.rejects(planner.send('bank', 1, asked), why)
      await assert.rejects(planner.send('bank', 1, { ...asked, delivery: 'at-most-once' }), why)
      await assert.rejects(planner.request('bank', 1, { type: 'pay', ...asked }), why)
    }
    await planner.send('bank', 2)
    assert.deepEqual(taken, [2])
  })

  it('stream both ways, and stop when the reader leaves', async () => {
    const [peer] = east.endpoints
    let stopped = false
    await using _ = await east.agent('mirror', {
      handle: {
        async *echo({ data }) {
          for await (const item of data) yield { item }
        },
        async *endless({ data }, { signal }) {
          signal.addEventListener('abort', () => (stopped = true))
          for (let n = data; ; n++) yield n
        },
        async *breaks() {
          yield 1
          throw Object.assign(new Error('midway'), { code: 'E_MIDWAY' })
        }
      }
    })
    async function* items() {
      yield new Uint8Array([1, 2])
      yield { at: new Date(5) }
    }
    const parts: unknown[] = []
    for await (const part of planner.stream({ name: 'mirror', peer }, items(), { type: 'echo' })) parts.push(part.data)
    assert.deepEqual(parts, [{ item: new Uint8Array([1, 2]) }, { item: { at: new Date(5) } }])
    for await (const part of planner.stream({ name: 'mirror', peer }, 5, { type: 'endless' }))
      if (part.data === 500) break
    await until('the handler to stop', () => stopped)
    const broken = async () => {
      for await (const part of planner.stream({ name: 'mirror', peer }, 0, { type: 'breaks' }))
        assert.equal(part.data, 1)
    }
    await assert.rejects(broken(), { code: 'E_MIDWAY', message: 'midway' })
  })

  it('work in the reverse direction without forwarding loops', async () => {
    const south = await join('south', { [west.endpoints[0]!]: {} })
    try {
      await using _ = await west.agent('greeter', { handle: { greet: ({ data }) => `hello ${data}` } })
      const caller = await south.agent('caller')
      await until('the name to be known', () => south.agents('greeter').length === 1)
      assert.equal((await caller.request('greeter', 'south', { type: 'greet' })).data, 'hello south')
      await using worker = await east.agent('hermit', { handle: { greet: () => 'who?' } })
      await until('the hermit to be known in the west', () => west.agents('hermit').length === 1)
      assert.equal((await westerner.request('hermit', 0, { type: 'greet' })).data, 'who?')
      await assert.rejects(caller.request({ name: 'hermit', peer: west.endpoints[0] }, 0), {
        code: 'ERR_NO_RESPONDERS'
      })
      assert.deepEqual(south.agents('hermit'), [])
      await worker.close()
    } finally {
      await south.stop()
    }
  })

  it("remove a lost peer's agents and rediscover them when it returns", async () => {
    const own = await trust.issue(LOOPBACK)
    const options = { mutual: true, ca: trust.ca, ...own }
    const first = await createNode({ transports: { http2: { listen: '127.0.0.1:0', ...options } } })
    const listen = first.endpoints[0]!.slice('https://'.length)
    const caller = await join('caller', { [first.endpoints[0]!]: {} })
    try {
      await first.agent('phoenix')
      await until('the agent to be known', () => caller.agents('phoenix').length === 1)
      await first.stop()
      await until('the agent to be gone', () => caller.agents('phoenix').length === 0)
      const asker = await caller.agent('asker')
      const there = { name: 'phoenix', peer: `https://${listen}` }
      await assert.rejects(asker.request(there, 0), { code: 'ERR_PEER_UNREACHABLE' })
      const second = await createNode({ transports: { http2: { listen, ...options } } })
      await second.agent('phoenix', { handle: { '*': () => 'risen' } })
      await until('the agent to be back', () => caller.agents('phoenix').length === 1)
      assert.equal((await asker.request('phoenix', 0)).data, 'risen')
      await second.stop()
    } finally {
      await caller.stop()
    }
  })
})
