/** Splits the seeds of a test between the fast and the slow tier. */

export interface SeedTier<Seed> {
  readonly seeds: readonly Seed[]
  /** Ends the test's title. It names the seeds and marks the slow tier. */
  readonly label: string
}

/** Returns the first `fast` seeds and then the rest, without an empty tier. */
export function seedTiers<Seed>(all: readonly Seed[], fast: number): SeedTier<Seed>[] {
  const tier = (seeds: readonly Seed[], mark: string): SeedTier<Seed> => {
    const span = seeds.length === 1 ? `seed ${seeds[0]}` : `seeds ${seeds[0]} to ${seeds.at(-1)}`
    return { seeds, label: `(${span})${mark}` }
  }
  return [tier(all.slice(0, fast), ''), tier(all.slice(fast), ' [slow]')].filter(({ seeds }) => seeds.length > 0)
}
