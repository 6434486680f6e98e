import type { RaftOptions } from '../../../../src/consensus/core/raft/options.ts'
import type { SeededRandom } from '../../seeded-random.ts'

/** The faults of a run: random ones, or one repeated script from `scripted-faults.ts`. */
export type FaultProfile = 'mixed' | 'disputed entry' | 'stale leader' | 'forgotten vote'

export interface Setting {
  readonly profile: FaultProfile
  readonly hosts: number
  /** Number of initial voters, taken from the start of the host list. */
  readonly voters: number
  readonly keys: readonly string[]
  /** Each host's clock rate relative to true time. It affects ticks. */
  readonly speeds: readonly number[]
  readonly options: Partial<RaftOptions>
}

export function draw(chance: SeededRandom): Setting {
  const profile = chance.pick<FaultProfile>([
    ...Array(7).fill('mixed'),
    'disputed entry',
    'stale leader',
    'forgotten vote'
  ])
  const hosts = profile === 'mixed' ? 2 + chance.below(5) : profile === 'disputed entry' ? 5 : 3
  const voters = profile === 'mixed' ? 1 + chance.below(Math.min(5, hosts)) : hosts
  const speeds = chance.happens(0.7) ? [1] : [0.8, 1, 1.25]
  const keys = ['x', 'y', 'z'].slice(0, 1 + chance.below(3))
  return { profile, hosts, voters, keys, speeds, options: optionsOf(profile, chance) }
}

/** Uses small limits, so that runs reach all of them. */
function optionsOf(profile: FaultProfile, chance: SeededRandom): Partial<RaftOptions> {
  const oneByOne = profile === 'disputed entry'
  return {
    maxAppendBytes: oneByOne ? 1 : chance.pick([1, 1, 100, 10_000]),
    maxInflight: oneByOne ? 1 : chance.pick([1, 3, 100]),
    maxInflightBytes: chance.pick([60, 10_000]),
    chunkBytes: chance.pick([7, 25, 100])
  }
}
