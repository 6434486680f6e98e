import assert from 'node:assert/strict'
import { seeded } from '../../base/core/seeded.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'
import { World } from './world.ts'

/** SEED=n replays one seed. */
const only = process.env.SEED === undefined ? undefined : Number(process.env.SEED)
const all = only === undefined ? Array.from({ length: 1_000 }, (_, i) => i + 1) : [only]

describe('core/pipeline: simulation', () => {
  for (const { seeds, label } of seedTiers(all, 50))
    it(`keeps batches ordered and apart, without loss or duplicates ${label}`, () => {
      const fates = new Set<string>()
      for (const seed of seeds) {
        const random = seeded(seed)
        try {
          const world = new World(random, random() * 0.5)
          world.run(60)
          for (const fate of world.fates.values()) fates.add(fate)
        } catch (cause) {
          throw new Error(`seed ${seed} (replay with SEED=${seed}): ${(cause as Error).message}`, { cause })
        }
      }
      if (only === undefined) {
        assert.deepEqual(
          [...fates].sort(),
          ['dead-lettered', 'result', 'skipped', 'stopped', 'withdrawn'],
          'every fate was met'
        )
      }
    })
})
