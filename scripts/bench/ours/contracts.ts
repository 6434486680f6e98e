/** Measures requests under a contract against a handler that calls the same validator itself. */

import { z } from 'zod'
import { createNode, defineAgent } from '../../../src/index.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Solo } from '../harness/types.ts'
import { sampleMessage } from '../sample-message.ts'

const input = z.object({
  sensor: z.string(),
  sequence: z.number(),
  value: z.number(),
  unit: z.string(),
  position: z.object({ latitude: z.number(), longitude: z.number() }),
  tags: z.array(z.string())
})
const worker = defineAgent({ name: 'worker', requests: { read: { input, output: z.number() } } })

/** Both agents are on one node, where no network time hides the difference. */
export const validatedRequests: Solo = async ({ contender, messages, warmUp, inFlight }) => {
  await using node = await createNode()
  const typed = contender === 'contract'
  if (typed) await node.agent(worker, { handle: { read: ({ data }) => data.sequence } })
  else await node.agent('worker', { handle: { read: ({ data }) => input.parse(data).sequence } })
  const caller = await node.agent('caller')
  const client = caller.client(worker)
  const ask = async (count: number): Promise<void> => {
    let next = 0
    const work = async (): Promise<void> => {
      while (next < count) {
        const sample = sampleMessage(next++)
        const reply = typed
          ? await client.read(sample)
          : (await caller.request('worker', sample, { type: 'read' })).data
        if (reply !== sample.sequence) throw new Error(`request ${sample.sequence} got the reply ${reply}`)
      }
    }
    await Promise.all(Array.from({ length: inFlight }, work))
  }
  await ask(warmUp)
  const watch = new Stopwatch()
  await ask(messages)
  return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0 }
}
