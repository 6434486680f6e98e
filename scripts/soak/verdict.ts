/** One measurement of a process. Sizes are in bytes, and counts are cumulative. */
export interface Sample {
  minute: number
  heap: number
  buffers: number
  cpuSeconds: number
  operations: Record<string, { succeeded: number; failed: number }>
}

/** A voter's memory swings by about 1 MB, which moves the slope of an hour's run by about 10,000. */
const MAX_BYTES_PER_MINUTE = 50_000
/** Operations may time out on a loaded machine. If many fail, flat memory proves nothing. */
const MAX_FAILED_SHARE = 0.1

const secondHalf = (samples: readonly Sample[]): readonly Sample[] => samples.slice(Math.floor(samples.length / 2))
const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length

/** The least-squares slope of heap plus buffers over the second half of the samples, in bytes per minute. */
export function growthPerMinute(samples: readonly Sample[]): number {
  const half = secondHalf(samples)
  const middle = mean(half.map(({ minute }) => minute))
  const covariance = mean(half.map(({ minute, heap, buffers }) => (minute - middle) * (heap + buffers)))
  return covariance / mean(half.map(({ minute }) => (minute - middle) ** 2))
}

/** Lists the reasons why a process fails the soak test. */
export function problemsOf(samples: readonly Sample[], check: { memory: boolean }): string[] {
  const problems: string[] = []
  const growth = growthPerMinute(samples)
  if (check.memory && !(growth < MAX_BYTES_PER_MINUTE)) {
    problems.push(`memory grew by ${(growth / 1e6).toFixed(3)} MB a minute`)
  }
  const before = secondHalf(samples)[0]!.operations
  for (const [name, total] of Object.entries(samples.at(-1)!.operations)) {
    const succeeded = total.succeeded - before[name]!.succeeded
    const failed = total.failed - before[name]!.failed
    if (succeeded === 0 || failed > MAX_FAILED_SHARE * (succeeded + failed)) {
      problems.push(`"${name}" had ${succeeded} successes and ${failed} failures in the second half`)
    }
  }
  return problems
}
