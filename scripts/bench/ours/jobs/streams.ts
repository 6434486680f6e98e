/** Token streams from a worker beside three voters, each in its own process. The follower is in this process. */
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import { watchCpu } from '../../harness/cpu-by-role.ts'
import { peakMiBOf } from '../../harness/other-process.ts'
import { Forked } from '../../harness/process.ts'
import { isProfiling, profileName } from '../../harness/profile.ts'
import type { Solo } from '../../harness/types.ts'
import { type Follow, followStreams } from '../../workloads/streams.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'
import type { WorkerCalls } from './streaming-worker.ts'

const WORKER = new URL('./streaming-worker.ts', import.meta.url)

/** Runs `size` streams of `messages` tokens. */
function streams(followerOn: (node: Node, front: Agent) => Follow): Solo {
  return async (job, schedule) => {
    await using started = new AsyncDisposableStack()
    const plane = started.use(await ControlPlane.start(JOBS_GROUP))
    const worker = new Forked<WorkerCalls>(WORKER)
    started.defer(() => worker.calls.saveProfile().finally(() => worker.kill()))
    await worker.calls.start(plane.addresses, job.size)
    const node = await joinAsClient('follower', plane.addresses)
    started.defer(() => node.stop({ drain: false }))
    const follow = followerOn(node, await node.agent('front'))
    const pids = [...plane.pids, worker.pid]

    await followStreams(follow, job.size, job.warmUp)
    if (isProfiling()) {
      await plane.startProfiles(profileName(job))
      await worker.calls.startProfile(`${profileName(job)}-worker`)
    }
    const cpuPer = watchCpu({ worker: [worker.pid], voters: plane.pids })
    const phase = await schedule(() => followStreams(follow, job.size, job.messages, pids))
    const peakMiB = pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0)
    return { ...phase, peakMiB, extra: { ...phase.extra, ...cpuPer(phase.messages) } }
  }
}

/** The voters store each token as the progress of a replicated job. */
export const streamingJobs = streams((node, front) => async (count, onToken) => {
  const { id } = await front.send('writer', count, { type: 'job', durable: 'replicated', timeout: 60_000 })
  for await (const update of node.jobs.watch('writer', id)) if (update.kind === 'progress') onToken(update.progress)
})

/** The tokens are the parts of a reply. Nothing is stored, and the voters are idle. */
export const directStreams = streams((_, front) => async (count, onToken) => {
  for await (const { data } of front.stream('writer', count, { type: 'direct' })) onToken(data)
})
