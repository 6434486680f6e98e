/** Steps of replicated jobs. One node submits and runs the jobs, as a DBOS application does, beside three voters. */
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Receiver } from '../../../../src/index.ts'
import { profileName } from '../../harness/profile.ts'
import type { Job, Solo } from '../../harness/types.ts'
import { StepLoad, type StepRunner } from '../../workloads/steps.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'

const OPTIONS = { durable: 'replicated' } as const

export const steps: Solo = async (job, schedule) => {
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('worker', plane.addresses)
  const load = new StepLoad(job)
  const handler: Receiver = ({ data }, ctx) => load.handle(data, (name, fn) => ctx.step(name, fn))
  const worker = await node.agent('worker', { receive: [handler, { concurrency: job.inFlight }] })
  const run = async (count: number) => node.jobs.result('worker', (await worker.send('worker', count, OPTIONS)).id)
  return await load.measure({ run, ...serversOf(plane, job) }, schedule)
}

/** Stores each value by a replicated send to an agent without workers, which costs exactly one Raft commit. */
export const sends: Solo = async (job, schedule) => {
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('producer', plane.addresses)
  const load = new StepLoad(job)
  const producer = await node.agent('producer')
  const store = async (_: string, fn: () => Promise<string>): Promise<string> => {
    const value = await fn()
    await producer.send('absent', value, OPTIONS)
    return value
  }
  return await load.measure({ run: (count) => load.handle(count, store), ...serversOf(plane, job) }, schedule)
}

function serversOf(plane: ControlPlane, job: Job): Omit<StepRunner, 'run'> {
  return { pids: async () => plane.pids, profile: () => plane.startProfiles(profileName(job)) }
}
