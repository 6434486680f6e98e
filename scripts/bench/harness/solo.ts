import { acquireProcess, releaseProcess } from './process-pool.ts'
import type { Job, Measurement } from './types.ts'

export interface SoloCalls {
  measure(job: Job): Promise<Measurement>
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
