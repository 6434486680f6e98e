import { SeededRandom } from '../simulate/seeded-random.ts'

/** Job durations in ms, log-uniform from 5 to 500. Every contender gets the same list. */
export function jobDurations(count: number): number[] {
  const chance = new SeededRandom('job durations')
  return Array.from({ length: count }, () => Math.round(5 * 100 ** chance.between(0, 1)))
}
