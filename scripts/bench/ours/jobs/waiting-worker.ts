/** Entry point of a forked worker whose jobs wait for a notification. It holds nothing else, so its heap is the mesh's. */
import type { Receiver } from '../../../../src/index.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import { type UsageCalls, usageCalls } from '../../harness/usage.ts'
import { joinAsClient } from '../control-plane/control-plane.ts'

export interface WorkerCalls extends UsageCalls {
  start(bootstrap: string[], concurrency: number): Promise<void>
}

const WEEK_MS = 7 * 86_400_000

const wait: Receiver = async (_, ctx) => (await ctx.waitFor('go', { timeout: WEEK_MS }))?.data

serveCalls<WorkerCalls>({
  ...usageCalls,

  async start(bootstrap, concurrency) {
    const node = await joinAsClient('worker', bootstrap)
    await node.agent('worker', { receive: [wait, { concurrency }] })
  }
})
