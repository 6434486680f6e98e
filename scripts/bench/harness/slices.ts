/**
 * Alternating slices, for comparing two versions of a job. The speed of a shared machine drifts by more than a tenth
 * within seconds, so only short slices meet the same conditions. Each slice ends with empty queues, which lowers both
 * rates.
 */
import { median } from './compare.ts'
import type { Phase } from './types.ts'

/** The number of slices of each version. */
export const SLICES = 20

/** Runs the slices in the order ABBA, which cancels a steady drift. Returns the total of each version. */
export async function alternate(one: () => Promise<Phase>, other: () => Promise<Phase>): Promise<[Phase, Phase]> {
  const [ones, others]: [Phase[], Phase[]] = [[], []]
  while (ones.length < SLICES) {
    ones.push(await one())
    others.push(await other(), await other())
    ones.push(await one())
  }
  return [total(ones), total(others)]
}

/** Latencies are the medians of the slices' percentiles. */
function total(slices: readonly Phase[]): Phase {
  const sum = (field: 'messages' | 'seconds' | 'cpuSeconds') => slices.reduce((all, slice) => all + slice[field], 0)
  const typical = (field: 'p50' | 'p99') => median(slices.map((slice) => slice[field]!))
  return {
    messages: sum('messages'),
    seconds: sum('seconds'),
    cpuSeconds: sum('cpuSeconds'),
    ...(slices[0]!.p50 !== undefined && { p50: typical('p50'), p99: typical('p99') })
  }
}
