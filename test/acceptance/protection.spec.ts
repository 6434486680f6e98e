import assert from 'node:assert/strict'
import type { Agent, Message, Node } from '../../src/index.ts'
import { type Mesh, meshOf } from '../kit/mesh.ts'

describe('message protection', () => {
  let mesh: Mesh<[object, object]>
  let planner: Agent
  const received: Message[] = []

  before(async () => {
    mesh = await meshOf({}, {})
    const [a, b] = mesh.nodes
    planner = await a.agent('planner')
    await b.agent('worker', {
      receive: (message) => void received.push(message),
      handle: {
        echo: ({ data, security }) => ({ data, security }),
        async *count({ data }) {
          for await (const item of data as AsyncIterable<number>) yield item + 1
        }
      }
    })
  })

  after(() => mesh[Symbol.asyncDispose]())

  for (const [asked, found] of [
    [{ sign: true }, { signed: true, authenticated: true, encrypted: false }],
    [{ authenticate: true }, { signed: false, authenticated: true, encrypted: false }],
    [{ encrypt: true }, { signed: false, authenticated: true, encrypted: true }],
    [
      { sign: true, encrypt: true },
      { signed: true, authenticated: true, encrypted: true }
    ]
  ] as const) {
    it(`applies the requested protection: ${Object.keys(asked)} [fast]`, async () => {
      for (const delivery of ['at-least-once', 'exactly-once'] as const) {
        const receipt = await planner.send('worker', { n: 1 }, { delivery, ...asked })
        assert.equal(receipt.status, 'delivered')
        const { data, security } = received.at(-1)!
        assert.deepEqual(data, { n: 1 })
        const { signed, authenticated, encrypted } = security!
        assert.deepEqual({ signed, authenticated, encrypted }, found)
        assert.equal(security?.agent, 'planner')
      }
      const reply = await planner.request('worker', 7, { type: 'echo', ...asked })
      assert.equal(reply.data.data, 7)
      assert.equal(reply.data.security.agent, 'planner')
      assert.equal(reply.security?.agent, 'worker')
      assert.equal(reply.security?.signed, found.signed)
    })
  }

  it('covers streams in both directions', async () => {
    async function* numbers() {
      for (let i = 0; i < 100; i++) yield i
    }
    const options = { type: 'count', encrypt: true }
    const parts: Message[] = []
    for await (const part of planner.stream('worker', numbers(), options)) parts.push(part)
    assert.deepEqual(
      parts.map(({ data }) => data),
      Array.from({ length: 100 }, (_, i) => i + 1)
    )
    assert.ok(parts.every(({ security }) => security?.encrypted))
  })

  it('lets a third party verify a signed message', async () => {
    await planner.send('worker', { n: 7 }, { sign: true, id: 'order 7' })
    const { security, time } = received.at(-1)!
    const { keys, peerId } = mesh.nodes[0] as Node
    const { message, ...who } = keys.verify(security!.proof!)
    const { agent, key, time: at } = security!
    assert.deepEqual(who, { peer: String(peerId), agent, key, time: at })
    assert.deepEqual(
      [message.id, message.time, message.data, message.routing?.target],
      ['order 7', time, { n: 7 }, 'worker']
    )
    for (let i = 0; i < security!.proof!.length; i += 7) {
      const altered = Uint8Array.from(security!.proof!)
      altered[i]! ^= 1
      assert.throws(() => keys.verify(altered), { code: /ERR_(UNTRUSTED|MALFORMED)/ }, `byte ${i}`)
    }
  })

  it('reports none for unprotected messages', async () => {
    await planner.send('worker', 1)
    assert.equal(received.at(-1)?.security, undefined)
  })
})
