/** Empty jobs through one Python worker. */
import assert from 'node:assert/strict'
import type { Solo } from '../../harness/types.ts'
import { measureBacklog } from '../../workloads/backlog.ts'
import { repeat } from '../../workloads/load.ts'
import { Deployment } from './deployment.ts'

const jobsOfType =
  (type: string): Solo =>
  async (job) => {
    await using deployment = new Deployment()
    await deployment.start()
    const data = 'x'.repeat(job.bytes)
    const total = job.warmUp + job.messages
    await repeat(total, 256, () => deployment.submit(type, data))
    await deployment.startProfiles(job)
    deployment.startWorker(job.inFlight)
    let cpuPer!: ReturnType<Deployment['watchCpu']>
    const phase = await measureBacklog(job, {
      pids: deployment.pids,
      async finished() {
        const [counts] = await deployment.node.jobs.counts()
        const { failed, scheduled, waiting, running } = counts!
        assert.equal(failed, 0, 'Jobs have failed.')
        return total - scheduled - waiting - running
      },
      onMeasuring: () => void (cpuPer = deployment.watchCpu())
    })
    return { ...phase, peakMiB: deployment.peakMiB, extra: cpuPer(phase.messages) }
  }

export const asyncJobs: Solo = jobsOfType('empty')
export const plainJobs: Solo = jobsOfType('plain')
