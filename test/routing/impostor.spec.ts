import assert from 'node:assert/strict'
import { hostKey } from '../../protocols/directory/keys.ts'
import { signRecord } from '../../protocols/overlay/record.ts'
import type { Node } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'

const LIMIT = 60_000

describe('a peer that claims a name in the DHT without supporting the mesh protocols', () => {
  it('is ignored, and requests reach the real agent', async () => {
    const world = new World({ seed: 3 })
    const { time } = world
    const nodes: Node[] = []
    const bootstrap: string[] = []
    for (const name of ['a', 'b', 'c', 'd', 'e']) {
      const { address, ...place } = await world.place(name)
      // A view of two peers forces directory lookups.
      const config = resolveConfig({ name, bootstrap: [...bootstrap], limits: { members: 2 } })
      nodes.push(await time.run(assemble(config, place), LIMIT))
      bootstrap.push(address)
    }
    await time.advance(10_000)
    const { address, network, clock } = await world.place('impostor')
    const { host, routing } = network
    await host.start()
    await time.run(host.dial(bootstrap[0]!), LIMIT)
    const self = { peer: host.peer, name: 'impostor', region: undefined, zone: undefined, addresses: [address] }
    const { blob } = await signRecord({ ...self, incarnation: 1, expires: clock.now() + LIMIT }, (bytes) =>
      host.sign(bytes)
    )
    await time.run(routing.put(hostKey(host.peer), blob), LIMIT)
    await time.run(routing.provide('/phoenix-agent/worker'), LIMIT)

    const caller = nodes[0]!
    const agent = await time.run(caller.agent('caller'), LIMIT)
    const ask = () => time.run(agent.request('worker', 0, { type: 'who' }), LIMIT)
    await assert.rejects(ask(), { code: 'ERR_NO_RESPONDERS' })
    const home = nodes.find((node) => node !== caller && !caller.peers().some(({ name }) => name === node.name))!
    await time.run(home.agent('worker', { handle: { who: () => home.name } }), LIMIT)
    await time.advance(3_000)
    assert.equal((await ask()).data, home.name)
    await time.run(Promise.all(nodes.map((node) => node.stop({ drain: false }))), LIMIT)
  })
})
