/** Entry point of a forked process that measures a single-process job. */
import { solo } from '../contenders.ts'
import { ownPeakMiB } from './other-process.ts'
import { isProfiling, profileName, saveProfile, startProfile } from './profile.ts'
import { serveCalls } from './serve-calls.ts'
import type { SoloCalls } from './solo.ts'
import type { Job, Measurement, Phase, Schedule } from './types.ts'

async function measure(job: Job, schedule: Schedule): Promise<Measurement> {
  const benchmark = await solo(job.contender)
  const measurement = await benchmark(job, async (run) => {
    if (isProfiling()) await startProfile(`${profileName(job)}-client`)
    const total = await schedule(run)
    await saveProfile()
    return total
  })
  return { ...measurement, peakMiB: measurement.peakMiB + ownPeakMiB() }
}

// A process whose job the parent schedules is not used again, so these belong to one job.
const warmedUp = Promise.withResolvers<(share: number) => Promise<Phase>>()
const sliced = Promise.withResolvers<Phase>()
let measuring: Promise<Measurement>

serveCalls<SoloCalls>({
  measure: (job) => measure(job, (run) => run(1)),

  async start(job) {
    measuring = measure(job, (run) => {
      warmedUp.resolve(run)
      return sliced.promise
    })
    const first = await Promise.race([warmedUp.promise, measuring])
    if (typeof first !== 'function') throw new Error(`${job.contender} has no slices, because it ignores its schedule.`)
  },

  slice: async (share) => (await warmedUp.promise)(share),

  finish(total) {
    sliced.resolve(total)
    return measuring
  }
})
