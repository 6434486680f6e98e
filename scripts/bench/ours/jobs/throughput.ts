/** Replicated jobs from a producer to a worker. The worker's process starts the three voters. */
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Node, Receiver } from '../../../../src/index.ts'
import { poll } from '../../harness/poll.ts'
import { profileName } from '../../harness/profile.ts'
import type { Contender } from '../../harness/types.ts'
import { counter, oneWay } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'

const OPTIONS = { durable: 'replicated' } as const

export const throughput: Contender = {
  async receive(job, tally) {
    const plane = await ControlPlane.start(JOBS_GROUP)
    const node = await joinAsClient('worker', plane.addresses)
    const count = counter(job, tally)
    const handler: Receiver = ({ data }) => void count(data)
    await node.agent('worker', { receive: [handler, { concurrency: job.inFlight }] })
    return {
      address: JSON.stringify(plane.addresses),
      processes: plane.pids,
      committed: async () => void (await poll('the outcomes', () => haveAllSucceeded(node))),
      profile: () => plane.startProfiles(profileName(job)),
      async close() {
        await node.stop({ drain: false })
        await plane[Symbol.asyncDispose]()
      }
    }
  },

  async connect(job, address, tally) {
    const node = await joinAsClient('producer', JSON.parse(address))
    const producer = await node.agent('producer')
    return {
      run: oneWay(job, tally, (data) => producer.send('worker', data, OPTIONS)),
      close: () => node.stop({ drain: false })
    }
  }
}

export async function haveAllSucceeded(node: Node): Promise<boolean> {
  const counts = await node.jobs.counts()
  if (counts.some(({ failed }) => failed > 0)) throw new Error(`Jobs have failed: ${JSON.stringify(counts)}`)
  return counts.every(({ scheduled, waiting, running }) => scheduled + waiting + running === 0)
}
