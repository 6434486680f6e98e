/** The results of one test file. */
export interface Report {
  readonly passed: number
  /** Each with its title as its first line. */
  readonly failures: readonly string[]
  /** Titles. */
  readonly skipped: readonly string[]
  /** Wall time and CPU time, in seconds. */
  readonly took: number
  readonly computed: number
}

export function failed(failure: string): Report {
  return { passed: 0, failures: [failure], skipped: [], took: 0, computed: 0 }
}
