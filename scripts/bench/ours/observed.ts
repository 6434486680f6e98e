/** Contenders with a third node that can observe the mesh. It runs in the receiver's process, so its cost counts too. */

import { createNode } from '../../../src/index.ts'
import type { Contender } from '../harness/types.ts'
import { ours } from './pair.ts'

/** Reads what a dashboard reads after each change. */
export const observed = withThirdNode('open')
/** Observed during the warm-up only. */
export const observedBefore = withThirdNode('closed')
export const unobserved = withThirdNode('never')

function withThirdNode(observing: 'open' | 'closed' | 'never'): Contender {
  return {
    connect: ours.connect,
    async receive(job, tally) {
      const receiver = await ours.receive(job, tally)
      const node = await createNode({ name: 'observer', bootstrap: [receiver.address] })
      await node.ready({ timeout: 10_000 })
      const observer = observing === 'never' ? undefined : await node.observe()
      observer?.onChange(() => JSON.stringify([observer.snapshot(), observer.traces.list()]))
      let phases = 0
      return {
        ...receiver,
        async expect() {
          if (observing === 'closed' && phases++ > 0) await observer?.close()
        },
        async close() {
          const traced = observer?.traces.list({ destination: 'sink' }).length ?? 0
          await Promise.all([node.stop({ drain: false }), receiver.close()])
          if (observing === 'open' && job.used !== true && traced === 0) throw new Error('The observer saw no traffic.')
        }
      }
    }
  }
}
