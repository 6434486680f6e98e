import type { Target } from './targets/target.ts'

/** Minimises the corpus: keeps the inputs that add coverage beyond the seeds, preferring short ones. */
export function worthKeeping(target: Target, inputs: readonly Uint8Array[]): Uint8Array[] {
  // One array per module, with one byte per branch. Counters are never reset automatically.
  const counters: readonly Uint8Array[] = Fuzzer.coverageTracker['moduleCounters']
  for (const counts of counters) counts.fill(0)
  let branches = 0
  const isNews = (input: Uint8Array): boolean => {
    target.play(input)
    const before = branches
    branches = countCovered(counters)
    return branches > before
  }
  for (const seed of target.seeds()) isNews(seed)
  return inputs.toSorted((a, b) => a.length - b.length).filter(isNews)
}

function countCovered(counters: readonly Uint8Array[]): number {
  let covered = 0
  for (const counts of counters) for (let i = 0; i < counts.length; i++) if (counts[i] !== 0) covered++
  return covered
}
