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
export async function measureSolosInSlices(first: Job, second: Job): Promise<[Measurement, Measurement]> {
  const [one, other] = [acquireProcess<SoloCalls>(CHILD, first), acquireProcess<SoloCalls>(CHILD, second)]
  try {
    await Promise.all([one.calls.start(first), other.calls.start(second)])
    const [ones, others] = await alternate(
      () => one.calls.slice(1 / SLICES),
      () => other.calls.slice(1 / SLICES)
    )
    return await Promise.all([one.calls.finish(ones), other.calls.finish(others)])
  } finally {
    one.end()
    other.end()
  }
}
