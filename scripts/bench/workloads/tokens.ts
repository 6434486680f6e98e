/** Token streams: the producer and the load generator that the mesh and its peers share. */
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { repeat } from './load.ts'

const TOKENS_PER_STREAM = 100
const VOCABULARY = [' the', ' order', ' was', ' shipped', ',', ' and', ' tracking', '.']

let step: Promise<void> | undefined

/** A model emits one token for each stream in a step, so a transport cannot batch the tokens of one stream. */
function nextStep(): Promise<void> {
  return (step ??= new Promise((resolve) => {
    setImmediate(() => {
      step = undefined
      resolve()
    })
  }))
}

export async function* generate(count: number, tally: Tally): AsyncGenerator<string> {
  for (let i = 0; i < count; i++) {
    await nextStep()
    const token = VOCABULARY[i % VOCABULARY.length]!
    tally.counted(token.length)
    yield token
  }
}

/** `read` requests a stream of `count` tokens and resolves at its end. The latency is the time to the first token. */
export function tokenStreams(
  job: Job,
  tally: Tally,
  read: (count: number, onToken: (token: string) => void) => Promise<void>
): Sender['run'] {
  return (tokens, latency) => {
    let left = tokens
    return repeat(Math.ceil(tokens / TOKENS_PER_STREAM), job.inFlight, () => {
      const count = Math.min(left, TOKENS_PER_STREAM)
      left -= count
      let askedAt: number | undefined = performance.now()
      return read(count, (token) => {
        if (askedAt !== undefined) latency((performance.now() - askedAt) * 1_000)
        askedAt = undefined
        tally.counted(token.length)
      })
    })
  }
}
