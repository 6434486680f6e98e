import fc from 'fast-check'

/** Mocha setup: fixes the seed of property tests, so that they are repeatable. Set `SEED=17` to try other values. */
fc.configureGlobal({ seed: Number(process.env['SEED'] ?? 1) })

/**
 * The runs of an expensive property test in each tier, with a label for its title. The fast tier does the first 5 %.
 * The slow tier repeats those, because fast-check has to generate the values that it skips.
 */
export function runTiers(numRuns: number): { numRuns: number; label: string }[] {
  const fast = Math.ceil(numRuns / 20)
  return [
    { numRuns: fast, label: `(${fast} runs)` },
    { numRuns, label: `(${numRuns} runs) [slow]` }
  ]
}
