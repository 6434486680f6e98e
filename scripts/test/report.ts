/** The results of one test file. */
export interface Report {
  readonly passed: number
  /** Failure reports, each starting with the test's title. */
  readonly failures: readonly string[]
  /** Titles of skipped tests. */
  readonly skipped: readonly string[]
  /** Wall time and CPU time, in seconds. */
  readonly took: number
  readonly computed: number
}

export function failed(failure: string): Report {
  return { passed: 0, failures: [failure], skipped: [], took: 0, computed: 0 }
}

const MAX_HEADLINE = 600

/** A failure report on one line: the test's title and the start of its error. */
export function headlineOf(failure: string): string {
  return failure.replace('\n', ': ').replaceAll(/\s+/g, ' ').slice(0, MAX_HEADLINE)
}
