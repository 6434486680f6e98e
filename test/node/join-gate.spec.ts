import assert from 'node:assert/strict'
import { JOIN_GATE, type JoinGate, type MeshNeed } from '../../src/gateways/gateway.ts'
import type { Node } from '../../src/index.ts'
import { createLoadingNode } from '../../src/node/create.ts'
import { createMesh } from '../../src/testing/index.ts'

const GREETER = { handle: { greet: () => 'hello' } }
const REFUSED = { code: 'ERR_OVERLOADED' }

const gateOf = (node: Node): JoinGate => (node as unknown as { [JOIN_GATE]: JoinGate })[JOIN_GATE]

/** The needs that the gate does not hold. A held call is left to fail. */
function admitted(node: Node, ...needs: MeshNeed[]): MeshNeed[] {
  return needs.filter(
    (need) =>
      gateOf(node)
        .hold(need)
        ?.catch(() => {}) === undefined
  )
}

describe('the join gate', () => {
  it('opens only once the agents of every member are known', async () => {
    await using mesh = await createMesh({ nodes: 4 })
    for (const i of [0, 1, 2]) await mesh.nodes[i]!.agent(`agent-${i}`, GREETER)
    const node = await mesh.restart(3)
    await mesh.run(gateOf(node).hold(['*']) ?? Promise.resolve())
    assert.equal(node.agents().filter(({ name }) => name.startsWith('agent-')).length, 3)
  })

  it('is not opened by a peer that has not joined either, while another is being dialled', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    await mesh.nodes[0]!.agent('greeter', GREETER)
    mesh.pause(0)
    await mesh.restart(1)
    const node = await mesh.restart(2)
    await mesh.advance(1_000)
    assert.equal(node.peers().length, 1)
    assert.deepEqual(admitted(node, ['*']), [])
    mesh.resume(0)
    await mesh.run(gateOf(node).hold(['*'])!)
    assert.equal(node.agents('greeter').length, 1)
  })

  it('lets a node without peers serve its own agents, but deny no others', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    mesh.partition([0], [1])
    const node = await mesh.restart(1)
    await node.agent('greeter', GREETER)
    const served: MeshNeed[] = [['greeter'], 'peers']
    assert.deepEqual(admitted(node, ...served, ['other'], ['*'], ['tools.*'], 'voters'), served)
    await gateOf(node).check()
  })

  it('keeps a node without peers and handlers out of service, except for topics and workers', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    mesh.partition([0], [1])
    const node = await mesh.restart(1)
    await node.agent('caller')
    await assert.rejects(mesh.run(gateOf(node).hold('peers')!), REFUSED)
    await mesh.advance(30_000)
    assert.deepEqual(admitted(node, ['*'], 'voters', 'peers'), ['peers'])
    await assert.rejects(gateOf(node).check(), REFUSED)
  })

  it('closes while a node is cut off, and stays open if its last peer has left', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    const [seed, node] = mesh.nodes as [Node, Node]
    mesh.partition([0], [1])
    await mesh.advance(20_000)
    assert.deepEqual(admitted(node, ['*'], 'peers', 'voters'), ['peers', 'voters'])
    await assert.rejects(gateOf(node).check(), REFUSED)
    await gateOf(seed).check()

    mesh.heal()
    await node.ready()
    await gateOf(node).check()
    await seed.stop()
    await mesh.advance(20_000)
    assert.deepEqual(admitted(node, ['*']), [['*']])
  })

  it('holds a call for longer while the host of its agent is reconnecting', async () => {
    await using mesh = await createMesh({ nodes: 2 })
    await mesh.nodes[0]!.agent('greeter', GREETER)
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    await mesh.advance(10_000)
    const gate = gateOf(mesh.nodes[1]!)
    const held = gate.hold(['*'])!
    await assert.rejects(mesh.run(gate.hold(['other'])!, { limit: 6_000 }), REFUSED)
    await mesh.advance(15_000)
    mesh.heal()
    await mesh.run(held, { limit: 6_000 })
  })

  it('holds lists while the agents module is loading', async () => {
    let isLoading = true
    await using node = await createLoadingNode({ logger: false }, () => isLoading)
    const held = gateOf(node).hold(['*'])
    assert.ok(held)
    await assert.rejects(gateOf(node).check(), /loading its agents/)
    isLoading = false
    await held
  })
})
