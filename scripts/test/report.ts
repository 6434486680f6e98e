/** The tests of one file that a worker must run. */
export interface Assignment {
  readonly file: string
  /** The source of a regular expression that a test's full title must match. */
  readonly titles: string
}

/** Wall time and CPU time, in seconds. On Linux the CPU time includes child processes that have exited. */
export interface Cost {
  readonly wall: number
  readonly cpu: number
}

/** The results of one test file. */
export interface Report extends Cost {
  /** The tests that passed. The cost of each includes the hooks that ran before it. */
  readonly passed: readonly (Cost & { readonly title: string })[]
  /** Failure reports, each starting with the test's title. */
  readonly failures: readonly string[]
  /** Titles of skipped tests. */
  readonly skipped: readonly string[]
}

export function failed(failure: string): Report {
  return { passed: [], failures: [failure], skipped: [], wall: 0, cpu: 0 }
}

const MAX_HEADLINE = 600

/** A failure report on one line: the test's title and the start of its error. */
export function headlineOf(failure: string): string {
  return failure.replace('\n', ': ').replaceAll(/\s+/g, ' ').slice(0, MAX_HEADLINE)
}
