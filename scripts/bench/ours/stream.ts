/** Measures a bulk transfer as one streamed request. */
import type { Agent, AgentHandlers } from '../../../src/index.ts'
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { payloads } from '../payload.ts'

/** The message type for streamed uploads. */
const STORE = 'bench.store'
/** Timeout of the whole transfer, in ms. */
const TIMEOUT = 600_000

/** Parts have no ids, so their position in the stream is used. */
export function store(tally: Tally): AgentHandlers['handle'] {
  return {
    [STORE]: async ({ data }) => {
      let at = 0
      for await (const part of data) tally.sent(String(at++), part)
      return at
    }
  }
}

export function streams(agent: Agent, job: Job, tally: Tally): Sender['run'] {
  const payload = payloads(job.bytes)
  return async (messages) => {
    async function* parts(): AsyncIterable<Uint8Array> {
      for (let i = 0; i < messages; i++) {
        const part = payload()
        tally.sent(String(i), part)
        yield part
      }
    }
    const { data } = await agent.request('sink', parts(), { type: STORE, timeout: TIMEOUT })
    if (data !== messages) throw new Error(`${data} of ${messages} parts arrived`)
  }
}
