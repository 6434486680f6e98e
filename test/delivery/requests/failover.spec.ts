import assert from 'node:assert/strict'
import { z } from 'zod'
import { defineAgent, MeshError } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { withMesh } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'

const ASK = { type: 'ask' } as const
const INVALID = { code: 'ERR_VALIDATION' }

/** Starts an instance for each entry, which accepts only its version. Returns the versions that have seen a request. */
async function deploy(mesh: Mesh, instances: readonly (readonly [node: number, version: number])[]): Promise<number[]> {
  const seen: number[] = []
  for (const [node, version] of instances) {
    const input = z.number().refine((data) => seen.push(version) > 0 && data === version)
    const contract = defineAgent({ name: 'worker', requests: { ask: { input } } })
    await mesh.nodes[node]!.agent(contract, { handle: { ask: () => version } })
  }
  await mesh.advance(1_000)
  return seen
}

describe('a request that a schema rejects', () => {
  for (const [where, nodes] of [
    ['other nodes', [1, 2, 3]],
    ["the caller's node and others", [0, 1, 2]],
    ['one other node', [1, 1, 1]],
    ["the caller's node", [0, 0, 0]]
  ] as const) {
    it(`reaches the instance that accepts it, with instances on ${where}`, () =>
      withMesh({ nodes: 4 }, async (mesh) => {
        const seen = await deploy(
          mesh,
          nodes.map((node, version) => [node, version])
        )
        const caller = await mesh.nodes[0]!.agent('caller')
        for (const version of [2, 2, 0, 1, 1, 2]) {
          assert.equal((await caller.request('worker', version, ASK)).data, version)
          const parts = await mesh.run(Array.fromAsync(caller.stream('worker', version, ASK), ({ data }) => data))
          assert.deepEqual(parts, [version])
        }
        const together = await Promise.all(numbers(12).map((n) => caller.request('worker', n % 3, ASK)))
        assert.deepEqual(
          together.map(({ data }) => data),
          numbers(12).map((n) => n % 3)
        )
        seen.length = 0
        await assert.rejects(caller.request('worker', 7, ASK), INVALID)
        assert.deepEqual(seen.sort(), [0, 1, 2])
      }))
  }

  it('stays with the owner of its key, or the node that it names', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      const seen = await deploy(mesh, [
        [0, 0],
        [1, 1]
      ])
      const caller = await mesh.nodes[0]!.agent('caller')
      await assert.rejects(caller.request('worker', 7, { ...ASK, key: 'k' }), INVALID)
      await assert.rejects(caller.request({ name: 'worker', peer: mesh.nodes[0]!.peerId }, 1, ASK), INVALID)
      assert.equal(seen.length, 2)
    }))

  it('is not repeated if the handler itself threw the error', () =>
    withMesh({ nodes: 2 }, async (mesh) => {
      let runs = 0
      const ask = (): never => {
        throw new MeshError('ERR_VALIDATION', `Run ${++runs} failed.`)
      }
      for (const node of mesh.nodes) await node.agent('worker', { handle: { ask } })
      await mesh.advance(1_000)
      const caller = await mesh.nodes[0]!.agent('caller')
      await assert.rejects(caller.request('worker', 1, ASK), INVALID)
      assert.equal(runs, 1)
    }))
})
