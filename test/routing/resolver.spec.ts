import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const who = { type: 'who' }
const NODES = 12
const members = 3

describe('a name beyond a partial view', () => {
  let mesh: Mesh
  let caller: Node
  /** Two nodes outside the caller's view. */
  let strangers: [Node, Node]

  beforeEach(async () => {
    mesh = await createMesh({
      nodes: Array.from({ length: NODES }, () => ({ limits: { members } })),
      seed: 7,
      ready: false
    })
    await mesh.advance(20_000)
    caller = mesh.nodes[5]!
    const [first, second] = mesh.nodes.filter((node) => node !== caller && !inView(node))
    strangers = [first!, second!]
  })
  afterEach(() => mesh.stop())

  const inView = (node: Node): boolean => caller.peers().some(({ peerId }) => peerId === String(node.peerId))
  const host = (node: Node, name = 'worker') => mesh.run(node.agent(name, { handle: { who: () => node.name } }))
  const asker = () => mesh.run(caller.agent('asker'))

  it('is found through the directory if it exists', async () => {
    assert.equal(caller.peers().length, members)
    await host(strangers[0])
    assert.deepEqual(caller.agents('worker'), [])
    const agent = await asker()
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
    const receipt = await mesh.run(
      agent.send('worker', 0, { delivery: 'at-least-once', maxRetries: 0 }).catch((e) => e)
    )
    assert.equal(receipt.code, 'ERR_NO_HANDLER')
    await assert.rejects(mesh.run(agent.request('nobody', 0, who)), { code: 'ERR_NO_RESPONDERS', retryable: true })
  })

  it('is not found on a node that may not host it', async () => {
    await host(strangers[0])
    const agent = await asker()
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
    const squatter = { effect: 'allow', action: 'host', from: strangers[1].peerId, to: 'worker' } as const
    caller.authority.use([squatter])
    await assert.rejects(mesh.run(agent.request('worker', 0, who)), { code: 'ERR_NO_RESPONDERS' })
    caller.authority.use([{ ...squatter, from: strangers[0].peerId }])
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
  })

  it('is not found while withdrawn, and is found again when it returns [slow]', async () => {
    const agent = await asker()
    const worker = await host(strangers[0])
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
    await mesh.run(worker.close())
    await assert.rejects(mesh.run(agent.request('worker', 0, who)), { code: 'ERR_NO_RESPONDERS' })
    await host(strangers[0])
    await mesh.advance(3_000)
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
  })

  it('that moved is found at its new host by the next request [slow]', async () => {
    const agent = await asker()
    const worker = await host(strangers[0])
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
    await mesh.run(worker.close())
    await host(strangers[1])
    // The stale DHT record remains until it expires, but is not used twice.
    for (let i = 0; i < 5; i++) {
      assert.equal((await mesh.run(agent.request('worker', i, who))).data, strangers[1].name)
      await mesh.advance(1_000)
    }
  })

  it('streams from its new host after a move [slow]', async () => {
    const stream = async (): Promise<unknown[]> => {
      const parts = []
      for await (const { data } of agent.stream('worker', 0, who)) parts.push(data)
      return parts
    }
    const agent = await asker()
    const worker = await host(strangers[0])
    assert.deepEqual(await mesh.run(stream()), [strangers[0].name])
    await mesh.run(worker.close())
    await host(strangers[1])
    assert.deepEqual(await mesh.run(stream()), [strangers[1].name])
  })

  it('fails over if the node that was found has died', async () => {
    const agent = await asker()
    await host(strangers[0])
    assert.equal((await mesh.run(agent.request('worker', 0, who))).data, strangers[0].name)
    mesh.crash(mesh.nodes.indexOf(strangers[0]))
    await host(strangers[1])
    await mesh.advance(1_000)
    for (let i = 0; i < 5; i++) assert.equal((await mesh.run(agent.request('worker', i, who))).data, strangers[1].name)
  })

  it('resolves to an explicitly named node', async () => {
    for (const node of strangers) await host(node)
    const agent = await asker()
    for (const node of [...strangers, ...strangers]) {
      assert.equal((await mesh.run(agent.request({ name: 'worker', peer: node.peerId }, 0, who))).data, node.name)
    }
    const wrong = agent.request({ name: 'worker', peer: caller.peerId }, 0, who)
    await assert.rejects(mesh.run(wrong), { code: 'ERR_NO_RESPONDERS' })
  })
})

describe('a name whose announcement is still spreading', () => {
  it('is awaited in a sparse overlay, up to the resolve timeout', async () => {
    const limits = { fullMesh: 2 }
    const mesh = await createMesh({ nodes: Array.from({ length: 5 }, () => ({ limits })), seed: 5 })
    await mesh.advance(5_000)
    const [host, caller] = mesh.nodes as [Node, Node]
    const asker = await mesh.run(caller.agent('asker'))
    // Not awaited, so no peer knows the agent yet.
    const hosting = host.agent('late', { handle: { who: () => host.name } })
    assert.deepEqual(caller.agents('late'), [])
    assert.equal((await mesh.run(asker.request('late', 0, { type: 'who' }))).data, host.name)
    await mesh.run(hosting)
    await assert.rejects(mesh.run(asker.request('nobody', 0, { type: 'who' })), { code: 'ERR_NO_RESPONDERS' })
    await mesh.stop()
  })
})
