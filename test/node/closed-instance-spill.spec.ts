import assert from 'node:assert/strict'
import type { Mesh } from '../../src/testing/index.ts'
import { withMesh } from '../agent/fixtures.ts'
import { blockedHandler, SMALL } from '../kit/full-mailbox.ts'
import { numbers } from '../kit/numbers.ts'

const never = (): Promise<void> => new Promise(() => {})
const SPILLS = { overflow: 'spill-to-disk', ...SMALL } as const

/** Sends to blocked instances so that most messages spill. Returns how many. */
async function fill(mesh: Mesh): Promise<number> {
  const [node] = mesh.nodes
  const sender = await mesh.run(node!.agent('sender'))
  for (const i of numbers(300)) await mesh.run(sender.send('worker', i, { delivery: 'at-most-once' }))
  await mesh.advance(1_000)
  return node!.counters().spilled
}

describe('the spill of a closed instance', () => {
  it('goes to its successor after a restart', async () => {
    await withMesh({ nodes: 1, disks: true }, async (mesh) => {
      for (const _ of numbers(3)) await mesh.run(mesh.nodes[0]!.agent('worker', { receive: never, ...SPILLS }))
      const spilled = await fill(mesh)
      await mesh.restart(0)
      const handled: number[] = []
      await mesh.run(mesh.nodes[0]!.agent('worker', { receive: ({ data }) => void handled.push(data), ...SPILLS }))
      await mesh.advance(30_000)
      // Messages in memory were lost in the restart.
      assert.ok(handled.length >= spilled - 3 * 11, `${handled.length} of ${spilled}`)
      assert.equal(new Set(handled).size, handled.length)
      assert.equal(mesh.nodes[0]!.counters().reclaimed, handled.length)
    })
  })

  it('goes to the remaining instance when the others close', async () => {
    await withMesh({ nodes: 1, disks: true }, async (mesh) => {
      const [node] = mesh.nodes
      const { open, handled, receive } = blockedHandler()
      const others = []
      for (const _ of numbers(2)) others.push(await mesh.run(node!.agent('worker', { receive: never, ...SPILLS })))
      await mesh.run(node!.agent('worker', { receive, ...SPILLS }))
      const spilled = await fill(mesh)
      for (const other of others) await mesh.run(other.close())
      open()
      await mesh.advance(30_000)
      assert.ok(handled.length >= spilled - 2 * 11, `${handled.length} of ${spilled}`)
      assert.equal(new Set(handled).size, handled.length)
    })
  })

  it('is reclaimed if the instance returns soon', async () => {
    await withMesh({ nodes: 1, disks: true }, async (mesh) => {
      for (const _ of numbers(2)) await mesh.run(mesh.nodes[0]!.agent('worker', { receive: never, ...SPILLS }))
      const spilled = await fill(mesh)
      await mesh.restart(0)
      const shares = numbers(2).map(() => 0)
      for (const i of numbers(2)) {
        const receive = (): void => void (shares[i] = shares[i]! + 1)
        await mesh.run(mesh.nodes[0]!.agent('worker', { receive, ...SPILLS }))
        await mesh.advance(3_000)
      }
      assert.ok(Math.min(...shares) >= spilled / 2 - 22, `${shares} of ${spilled}`)
    })
  })
})
