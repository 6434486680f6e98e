import assert from 'node:assert/strict'
import { MeshError } from '../../protocols/errors.ts'
import type { Gateway, GatewayComponents } from '../../src/gateways/gateway.ts'
import type { ServedCall } from '../../src/messaging/calls/served-call.ts'
import type { Inbound } from '../../src/messaging/point-to-point/inbound.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'

const SHOP = 'shop@127.0.0.1'

/** A foreign host that announces the agent `till` and refuses other targets. */
class Shop implements Gateway {
  inside!: GatewayComponents
  readonly taken: unknown[] = []
  stopped = false

  async start(inside: GatewayComponents): Promise<void> {
    this.inside = inside
    const has = ({ target }: Inbound | ServedCall): boolean => target === 'till' || target === 'backroom'
    const nobody = (): MeshError => new MeshError('ERR_NO_RESPONDERS', 'nobody')
    inside.hosts.up({
      peer: SHOP,
      transport: 'erlang',
      region: undefined,
      zone: undefined,
      deliver: (inbound) => {
        if (!has(inbound)) return inbound.refuse(nobody())
        this.taken.push(inbound.message.data)
        inbound.done()
      },
      serve: (call) => {
        const { source, type } = call.message
        if (has(call)) call.reply({ source, type: `${type}.reply` }, [call.target, call.message.data])
        else call.fail(nobody())
      }
    })
    inside.hosts.announce(SHOP, 'till')
  }

  async stop(): Promise<void> {
    this.stopped = true
  }
}

async function withShop(run: (fixture: Fixture) => Promise<void>): Promise<void> {
  const world = new World()
  const shop = new Shop()
  const config = resolveConfig({ name: 'a' })
  const starting = assemble(config, { ...(await world.place('a')), gateways: [shop] })
  const node = await world.time.run(starting, 60_000)
  const caller = await world.time.run(node.agent('caller'), 60_000)
  try {
    await run({ shop, node, caller, go: (promise) => world.time.run(promise, 60_000) })
  } finally {
    await world.time.run(node.stop(), 60_000)
    assert.ok(shop.stopped)
  }
}

interface Fixture {
  shop: Shop
  node: Awaited<ReturnType<typeof assemble>>
  caller: Awaited<ReturnType<Awaited<ReturnType<typeof assemble>>['agent']>>
  go<T>(promise: Promise<T>): Promise<T>
}

describe('a gateway', () => {
  it('reaches foreign agents by name, or by host if they are not announced', async () => {
    await withShop(async ({ shop, caller, node, go }) => {
      const receipt = await go(caller.send('till', 1))
      assert.deepEqual([receipt.status, receipt.transport, receipt.peer], ['delivered', 'erlang', SHOP])
      assert.equal((await go(caller.send('till', 2, { delivery: 'at-most-once' }))).status, 'sent')
      await go(caller.send({ name: 'backroom', peer: SHOP }, 3))
      assert.deepEqual(shop.taken, [1, 2, 3])
      assert.deepEqual((await go(caller.request('till', 4, { type: 'ring' }))).data, ['till', 4])
      assert.deepEqual((await go(caller.request({ name: 'backroom', peer: SHOP }, 5))).data, ['backroom', 5])
      await assert.rejects(go(caller.request('backroom', 6)), { code: 'ERR_NO_RESPONDERS' })
      await assert.rejects(go(caller.request({ name: 'cellar', peer: SHOP }, 7)), { code: 'ERR_NO_RESPONDERS' })
      assert.deepEqual(
        node.agents('till').map(({ peer }) => peer),
        [SHOP]
      )
      assert.equal(node.explain({ data: 1 }, 'till').transport.chosen, 'erlang')
    })
  })

  it('refuses exactly-once delivery', async () => {
    await withShop(async ({ shop, caller, go }) => {
      await assert.rejects(go(caller.send('till', 1, { delivery: 'exactly-once' })), { code: 'ERR_UNSUPPORTED' })
      assert.deepEqual(shop.taken, [])
    })
  })

  it('routes a key to a foreign host only if no mesh agent has the name', async () => {
    await withShop(async ({ shop, caller, node, go }) => {
      const keys = Array.from({ length: 8 }, (_, i) => `k${i}`)
      for (const key of keys) await go(caller.send('till', key, { key }))
      assert.deepEqual(shop.taken, keys)
      const inside: unknown[] = []
      await go(node.agent('till', { receive: ({ data }) => void inside.push(data) }))
      for (const key of keys) await go(caller.send('till', key, { key }))
      assert.deepEqual(inside, keys)
    })
  })

  it('lets external callers send through unlisted proxy agents', async () => {
    await withShop(async ({ shop, node, go }) => {
      const senders: unknown[] = []
      await go(
        node.agent('greeter', {
          receive: (_, { sender }) => void senders.push(sender),
          handle: { greet: ({ data }) => `hello ${data}` }
        })
      )
      const proxyAgent = shop.inside.proxyAgent(SHOP)
      await go(proxyAgent.send('greeter', 1))
      assert.deepEqual(senders, [{ peer: String(node.peerId), agent: SHOP }])
      assert.equal((await go(proxyAgent.request('greeter', 'you', { type: 'greet' }))).data, 'hello you')
      assert.deepEqual(node.agents(SHOP), [])
      await go(proxyAgent.close())
    })
  })

  it('stops routing to a host that is down', async () => {
    await withShop(async ({ shop, caller, node, go }) => {
      shop.inside.hosts.down(SHOP)
      await assert.rejects(go(caller.send('till', 1)), { code: 'ERR_NO_RESPONDERS' })
      await assert.rejects(go(caller.send({ name: 'till', peer: SHOP }, 1)), { code: 'ERR_NO_RESPONDERS' })
      assert.deepEqual(node.agents(), [{ ...node.agents()[0]!, name: 'caller' }])
    })
  })
})
