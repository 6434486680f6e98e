import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

const nodes = (count: number, options = {}) =>
  Array.from({ length: count }, () => ({ logger: false as const, ...options }))

describe('a view that is smaller than the mesh', () => {
  it('joins through a node that knows many more members, and is not refused', async () => {
    await using mesh = await createMesh({
      nodes: [...nodes(14), ...nodes(1, { limits: { members: 3 } })],
      ready: false
    })
    await mesh.advance(5_000)
    await mesh.restart(14)
    const device = mesh.nodes[14]!
    const refusals: unknown[] = []
    void (async () => {
      for await (const event of device.events()) if (event.kind === 'refused') refusals.push(event)
    })()
    await device.ready()
    await mesh.advance(10_000)
    assert.equal(device.peers().length, 3)
    assert.deepEqual(refusals, [])
  })

  it('sends about as little as a whole view while the mesh is idle [slow]', async () => {
    const bytes: number[] = []
    for (const members of [5_000, 14]) {
      await using mesh = await createMesh({
        nodes: nodes(18, { limits: { members }, overlay: { type: 'hyparview' } }),
        ready: false
      })
      await mesh.advance(90_000)
      mesh.trace.lines.length = 0
      await mesh.advance(120_000)
      const frames = mesh.trace.lines
        .map((line) => line.split(' '))
        .filter((fields) => fields[4]!.includes('/overlay/'))
      bytes.push(frames.reduce((sum, fields) => sum + Number(fields[5]), 0))
    }
    assert.ok(bytes[1]! < 3 * bytes[0]!, bytes.join(' and '))
  })

  it('returns to a full mesh that knows every name once the mesh has shrunk', async () => {
    await using mesh = await createMesh({ nodes: nodes(8, { limits: { members: 5 } }), ready: false })
    await mesh.advance(30_000)
    const staying = mesh.nodes.slice(0, 4)
    for (const [i, node] of staying.entries()) await node.agent(`worker-${i}`)
    assert.ok(staying.every(({ overlay }) => overlay.type === 'hyparview'))
    for (let i = 4; i < 8; i++) mesh.crash(i)
    await mesh.advance(180_000)
    for (const node of staying) {
      assert.equal(node.overlay.type, 'full-mesh')
      assert.equal(node.agents().length, 4)
    }
    const caller = await staying[0]!.agent('caller')
    await mesh.advance(1_000)
    mesh.trace.lines.length = 0
    const from = mesh.now
    await assert.rejects(caller.request('nobody', null), { code: 'ERR_NO_RESPONDERS' })
    assert.ok(mesh.now - from < 100, `${mesh.now - from} ms`)
    await mesh.advance(30_000)
    const protocols = new Set(mesh.trace.lines.map((line) => line.split(' ')[4]))
    assert.deepEqual([...protocols], ['/phoenix/overlay/1.0.0/control'])
  })
})
