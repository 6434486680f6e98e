import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'
import { seedTiers } from '../kit/seed-tiers.ts'
import { leaderOf, openGroups } from './fixtures.ts'

describe('a leader that changeVoters() removes', () => {
  for (const { seeds, label } of seedTiers(
    Array.from({ length: 30 }, (_, i) => i + 1),
    2
  )) {
    it(`has a successor before an election timeout, and loses no write ${label}`, async () => {
      for (const seed of seeds) {
        await using mesh = await createMesh({ nodes: 5, seed, disks: true })
        const groups = await openGroups(mesh, 3)
        const client = groups[4]!
        await client.propose('first', 1)
        const leader = await leaderOf(mesh, groups)
        let [written, slowest, end] = [0, 0, Infinity]
        const write = async () => {
          while (mesh.now < end) {
            const [start, n] = [mesh.now, written++]
            await client.propose(`key ${n}`, n)
            slowest = Math.max(slowest, mesh.now - start)
          }
        }
        const writers = Promise.all([write(), write(), write()])
        await client.changeVoters([0, 1, 2, 3].filter((i) => i !== leader).map((i) => mesh.nodes[i]!.peerId))
        end = mesh.now + 100
        await writers
        assert.ok(slowest < 800, `seed ${seed}: a write took ${slowest} virtual ms`)
        const all = Array.from({ length: written }, (_, n) => n)
        assert.deepEqual(await Promise.all(all.map((n) => client.read(`key ${n}`))), all)
      }
    })
  }
})
