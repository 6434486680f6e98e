/** Replicated publications from a publisher to one durable subscription. The reader's process starts the three voters. */
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import type { Subscription } from '../../../src/index.ts'
import { profileName } from '../harness/profile.ts'
import type { Contender } from '../harness/types.ts'
import { counter, oneWay } from '../workloads/load.ts'
import { ControlPlane, joinAsClient } from './control-plane/control-plane.ts'

const TOPIC = 'orders'
const OPTIONS = { durable: 'replicated' } as const

export const topics: Contender = {
  async receive(job, tally) {
    const plane = await ControlPlane.start(TOPICS_GROUP)
    const node = await joinAsClient('reader', plane.addresses)
    const reader = await node.agent('reader')
    const count = counter(job, tally)
    let subscription: Subscription
    let reading: Promise<void>
    const read = async (): Promise<void> => {
      for await (const { data } of subscription) count(data)
    }
    return {
      address: JSON.stringify(plane.addresses),
      processes: plane.pids,
      async expect() {
        subscription = reader.subscribe(TOPIC, { ...OPTIONS, name: 'reader' })
        await subscription.ready
        reading = read()
      },
      // Closing commits the position. If it were behind, the next run would get repeats and fail.
      committed: async () => void (await Promise.all([subscription.close(), reading])),
      profile: () => plane.startProfiles(profileName(job)),
      async close() {
        await node.stop({ drain: false })
        await plane[Symbol.asyncDispose]()
      }
    }
  },

  async connect(job, address, tally) {
    const node = await joinAsClient('publisher', JSON.parse(address))
    const publisher = await node.agent('publisher')
    return {
      run: oneWay(job, tally, (data) => publisher.publish(TOPIC, data, OPTIONS)),
      close: () => node.stop({ drain: false })
    }
  }
}
