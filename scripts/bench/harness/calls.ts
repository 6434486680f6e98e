/** The calls between the benchmark's parent process and its children. */

import type { Account } from './tally.ts'
import type { Job, Measurement } from './types.ts'

/** One endpoint's result of a run. */
interface Ended {
  /** Monotonic time in ns, comparable across the machine's processes. */
  at: bigint
  account: Account
  cpuSeconds: number
  /** Empty if this endpoint timed no messages. */
  latency: Pick<Measurement, 'p50' | 'p99'>
}

export interface Finished extends Ended {
  extra: Record<string, number> | undefined
}

export interface Ran extends Ended {
  from: bigint
}

/** The calls that the parent makes to a forked endpoint. */
export interface Calls {
  /** Loads the contender's modules. */
  load(job: Job): Promise<void>
  listen(job: Job): Promise<string>
  connect(job: Job, address: string): Promise<void>
  /** Starts a CPU profile, which `close` saves. */
  profile(job: Job): Promise<void>
  expect(messages: number): Promise<void>
  finished(): Promise<Finished>
  run(messages: number): Promise<Ran>
  close(): Promise<number>
}

export interface Call {
  /** Repeated in the answer, which may arrive after its call has timed out. */
  id: number
  name: string
  args: unknown[]
}

export type Answer = { id: number } & ({ value: unknown } | { error: string })
