/** A blocked agent and a blocked subscription, both of which spill to disk. */
import type { Message, Node } from '../../../src/index.ts'
import type { Job } from '../harness/types.ts'

export const TOPIC = 'bench.tick'

/** Messages that wait in memory; one more is being handled. */
export const IN_MEMORY = 1_000
const SPILLING = { overflow: 'spill-to-disk', maxQueue: { messages: IN_MEMORY } } as const

export interface Withheld {
  /** Pauses reading. All earlier messages have been read. */
  withhold(): void
  /** Resumes reading, for `messages` queued and new messages in total. */
  release(messages: number): void
}

export async function withheld(node: Node, job: Job, read: (message: Message) => void): Promise<Withheld> {
  return job.pattern === 'spill' ? mailbox(node, read) : subscription(node, read)
}

/** An agent whose handler blocks. */
async function mailbox(node: Node, read: (message: Message) => void): Promise<Withheld> {
  let gate: PromiseWithResolvers<void> | undefined
  const receive = (message: Message): unknown =>
    gate === undefined ? read(message) : gate.promise.then(() => read(message))
  await node.agent('sink', { receive, ...SPILLING })
  return {
    withhold() {
      gate = Promise.withResolvers()
    },
    release() {
      gate?.resolve()
      gate = undefined
    }
  }
}

/** A subscription that is not being read. */
async function subscription(node: Node, read: (message: Message) => void): Promise<Withheld> {
  const agent = await node.agent('sink')
  const made = agent.subscribe(TOPIC, SPILLING)
  await made.ready
  const messages = made[Symbol.asyncIterator]()
  return {
    withhold() {},
    async release(count) {
      for (let i = 0; i < count; i++) read((await messages.next()).value)
    }
  }
}
