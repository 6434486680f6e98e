/** What the ledgers of waits and of `undo` need from the main ledger. */

import type { JobData } from './program.ts'

export interface ObservedJob {
  readonly data: JobData
}

export interface ObservedAttempt {
  readonly job: ObservedJob
  readonly process: string
  readonly isLost: boolean
}

type Check = (holds: boolean, invariant: string, path: string, details?: Record<string, unknown>) => void

export interface MainLedger {
  readonly outcomes: ReadonlyMap<string, { readonly isError: boolean }>
  readonly must: Check
  readonly mustUnlessRenumbered: Check
  readonly onEvent: ((attempt: ObservedAttempt, isError: boolean) => void) | undefined
  note(text: string): void
  now(): number
}
