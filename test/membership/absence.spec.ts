import assert from 'node:assert/strict'
import type { Agent, NodeOptions } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

const [WEB, CURRENT, LAPTOP, TWIN] = [0, 1, 2, 3]
const OLD = [4, 5, 6, 7]

describe('a node that returns after a deployment', () => {
  let mesh: Mesh
  let caller: Agent
  /** The nodes that have listed an agent of an old worker since the deployment. */
  let revivedAt: Set<number>
  afterEach(() => {
    for (const i of mesh.nodes.keys()) mesh.crash(i)
    return mesh.stop()
  })

  async function start(size: number, options: NodeOptions): Promise<void> {
    mesh = await createMesh({ nodes: Array.from({ length: size }, () => ({ logger: false, ...options })) })
    for (const i of [CURRENT, ...OLD]) await mesh.nodes[i]!.agent('worker', { handle: { work: () => i } })
    caller = await mesh.nodes[LAPTOP]!.agent('caller')
    await mesh.advance(5_000)
  }

  /** Stops or crashes the old workers, waits until they are forgotten, and restarts `WEB`, which then never knew them. */
  async function deploy(): Promise<void> {
    for (const i of OLD) i % 2 === 0 ? await mesh.run(mesh.nodes[i]!.stop()) : mesh.crash(i)
    await mesh.advance(90_000)
    mesh.crash(WEB)
    await mesh.restart(WEB)
    await mesh.advance(15_000)
    const old = new Set(OLD.map((i) => String(mesh.nodes[i]!.peerId)))
    const revived = (revivedAt = new Set())
    for (const [i, node] of mesh.nodes.entries()) {
      if (OLD.includes(i)) continue
      void Array.fromAsync(node.events(), (event) => {
        if (event.kind === 'peer-joined' && old.has(event.peer)) revived.add(i)
      }).catch(() => {})
    }
  }

  async function assertMerges(within: number): Promise<void> {
    await mesh.advance(within)
    assert.deepEqual([...revivedAt], [])
    const answers = await mesh.run(Array.fromAsync(caller.gather('worker', null, { type: 'work' })))
    assert.deepEqual(
      answers.map(({ reply, error }) => error?.code ?? reply!.data),
      [CURRENT]
    )
    await mesh.advance(30_000)
    assert.deepEqual([...revivedAt], [])
    for (const i of [WEB, CURRENT, TWIN]) assert.equal(mesh.nodes[i]!.agents('caller').length, 1)
  }

  const OVERLAYS = [
    ['in a full mesh', 8, {}],
    ['in a sparse overlay [slow]', 30, { overlay: { type: 'hyparview' } }]
  ] as const
  for (const [where, size, options] of OVERLAYS) {
    it(`revives no member after a sleep, ${where}`, async () => {
      await start(size, options)
      for (const i of [LAPTOP, TWIN]) mesh.pause(i)
      await deploy()
      for (const i of [LAPTOP, TWIN]) mesh.resume(i)
      await assertMerges(12_000)
    })

    it(`revives no member after a partition that it shared with another node, ${where}`, async () => {
      await start(size, options)
      mesh.partition(
        [LAPTOP, TWIN],
        [...mesh.nodes.keys()].filter((i) => i !== LAPTOP && i !== TWIN)
      )
      await deploy()
      mesh.heal()
      await assertMerges(20_000)
    })
  }
})
