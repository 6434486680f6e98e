/** Jobs in one Python worker that each report 50 tokens a second, and have a follower. */
import type { Solo } from '../../harness/types.ts'
import { type Follow, followStreams } from '../../workloads/streams.ts'
import { Deployment } from './deployment.ts'

const WARM_UP_STREAMS = 50

/** Runs `size` streams of `messages` tokens. */
export const streams: Solo = async (job) => {
  await using deployment = new Deployment()
  await deployment.start()
  deployment.startWorker(job.size)

  const follow: Follow = async (count, onToken) => {
    for await (const update of deployment.node.jobs.watch('worker', await deployment.submit('stream', count))) {
      if (update.kind === 'progress') onToken(update.progress)
    }
  }

  await followStreams(follow, Math.min(job.size, WARM_UP_STREAMS), job.warmUp)
  await deployment.startProfiles(job)
  const cpuPer = deployment.watchCpu()
  const phase = await followStreams(follow, job.size, job.messages, deployment.pids)
  return { ...phase, peakMiB: deployment.peakMiB, extra: { ...phase.extra, ...cpuPer(phase.messages) } }
}
