/** Entry point of a forked process that measures a single-process job. */
import { solo } from '../contenders.ts'
import { ownPeakMiB } from './other-process.ts'
import { serveCalls } from './serve-calls.ts'
import type { SoloCalls } from './solo.ts'

serveCalls<SoloCalls>({
  async measure(job) {
    const measurement = await (await solo(job.contender))(job)
    return { ...measurement, peakMiB: measurement.peakMiB + ownPeakMiB() }
  }
})
