/** Entry point of a forked worker that streams a model's tokens, as a job's progress or as a direct reply. */
import type { Message, Receiver } from '../../../../src/index.ts'
import { saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import { model } from '../../workloads/streams.ts'
import { joinAsClient } from '../control-plane/control-plane.ts'

export interface WorkerCalls {
  start(bootstrap: string[], concurrency: number): Promise<void>
  startProfile(name: string): Promise<void>
  saveProfile(): Promise<void>
}

const job: Receiver = ({ data }, ctx) =>
  ctx.step('ask', async () => {
    for await (const token of model(data as number)) ctx.progress(token)
  })

const direct = ({ data }: Message): AsyncGenerator<string> => model(data as number)

serveCalls<WorkerCalls>({
  async start(bootstrap, concurrency) {
    const node = await joinAsClient('worker', bootstrap)
    await node.agent('writer', {
      receive: { job: [job, { concurrency }] },
      handle: { direct: [direct, { concurrency }] }
    })
  },

  startProfile,
  saveProfile
})
