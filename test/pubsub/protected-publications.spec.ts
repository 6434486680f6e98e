import assert from 'node:assert/strict'
import type { Message, Node } from '../../src/index.ts'
import { createMesh, type Mesh, type SimulatedNodeOptions } from '../../src/testing/index.ts'

const ASKED = [{ sign: true }, { authenticate: true }, { encrypt: true }, { sign: true, encrypt: true }]
const AT_MOST_ONCE = { delivery: 'at-most-once' } as const
const SECRET = 'what nobody else is to read'

/** Subscribes an agent and collects its publications. */
async function hear(mesh: Mesh, node: Node, agent: string, options: object = {}): Promise<Message[]> {
  const subscription = (await node.agent(agent)).subscribe('orders.>', options)
  await mesh.run(subscription.ready)
  const heard: Message[] = []
  void (async () => {
    for await (const message of subscription) heard.push(message)
  })()
  return heard
}

describe('protected publications', () => {
  const roads: Record<string, [SimulatedNodeOptions, subscribe: object, publish: object]> = {
    'from host to host': [{}, AT_MOST_ONCE, {}],
    'to a cursor': [{}, {}, {}],
    'by gossip': [{ limits: { directFanout: 0 } }, AT_MOST_ONCE, {}],
    'from a log': [{}, { delivery: 'at-least-once', name: 'audit', durable: true, from: 'start' }, { durable: true }],
    'in total order': [{}, {}, { ordering: 'total' }]
  }
  for (const [road, [settings, subscribe, publish]] of Object.entries(roads)) {
    it(`report their verified protection and are unreadable in transit: ${road}`, async () => {
      const nodes = [settings, settings, settings]
      await using mesh = await createMesh({ nodes, seed: 8, disks: true, controlPlane: { voters: [0, 1, 2] } })
      const [publisher, reader, other] = mesh.nodes as [Node, Node, Node]
      const heard = await hear(mesh, reader, 'reader', subscribe)
      await hear(mesh, other, 'listener', subscribe)
      await mesh.advance(5_000)
      const shop = await publisher.agent('shop')
      for (const asked of ASKED) await shop.publish('orders.new', { SECRET }, { ...publish, ...asked })
      await mesh.advance(5_000)
      assert.equal(heard.length, ASKED.length)
      const nonces = new Set<string | undefined>()
      for (const [i, { data, security }] of heard.entries()) {
        const { sign = false, encrypt = false } = ASKED[i] as { sign?: boolean; encrypt?: boolean }
        assert.deepEqual(data, { SECRET })
        assert.equal(security!.agent, 'shop')
        assert.deepEqual([security!.signed ?? false, security!.encrypted ?? false], [sign, encrypt])
        assert.equal(security!.authenticated, true)
        assert.ok(security!.time! > 0)
        nonces.add(security!.nonce)
        if (!sign) continue
        const proven = other.keys.verify(security!.proof!)
        assert.deepEqual([proven.agent, proven.peer], ['shop', String(publisher.peerId)])
        assert.equal(proven.message.id, heard[i]!.id)
        if (!encrypt) assert.deepEqual(proven.message.data, { SECRET })
      }
      assert.equal(nonces.size, ASKED.length)
    })
  }
})
