import { acquireProcess, releaseProcess } from './process-pool.ts'
import { alternate, SLICES } from './slices.ts'
import type { Job, Measurement, Phase } from './types.ts'

export interface SoloCalls {
  measure(job: Job): Promise<Measurement>
  /** Starts a job whose measured part the parent schedules. Resolves after the warm-up. */
  start(job: Job): Promise<void>
  slice(share: number): Promise<Phase>
  /** Lets the started job verify its work and stop. */
  finish(total: Phase): Promise<Measurement>
}

const CHILD = new URL('./solo-child.ts', import.meta.url)

/** Runs one job within a single process, with a deadline in ms. */
export async function measureSolo(job: Job, deadline?: number): Promise<Measurement> {
  const child = acquireProcess<SoloCalls>(CHILD, job, deadline)
  let again = false
  try {
    const measurement = await child.calls.measure(job)
    again = job.used === true
    return measurement
  } finally {
    if (again) releaseProcess(CHILD, child)
    else child.end()
  }
}

/** Measures two versions of a single-process job in alternating slices, which add up to the whole job. */
export function measureSolosInSlices(first: Job, second: Job): Promise<[Measurement, Measurement]> {
  return measureBoth(first, second, (one, other) =>
    alternate(
      () => one.slice(1 / SLICES),
      () => other.slice(1 / SLICES)
    )
  )
}

/** Measures two jobs at the same time. Both must be nearly idle while they are measured. */
export function measureSolosTogether(first: Job, second: Job, deadline: number): Promise<[Measurement, Measurement]> {
  return measureBoth(first, second, (one, other) => Promise.all([one.slice(1), other.slice(1)]), deadline)
}

async function measureBoth(
  first: Job,
  second: Job,
  run: (one: SoloCalls, other: SoloCalls) => Promise<[Phase, Phase]>,
  deadline?: number
): Promise<[Measurement, Measurement]> {
  const one = acquireProcess<SoloCalls>(CHILD, first, deadline)
  const other = acquireProcess<SoloCalls>(CHILD, second, deadline)
  try {
    await Promise.all([one.calls.start(first), other.calls.start(second)])
    const [ones, others] = await run(one.calls, other.calls)
    return await Promise.all([one.calls.finish(ones), other.calls.finish(others)])
  } finally {
    one.end()
    other.end()
  }
}
