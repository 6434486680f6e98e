/** Measures control request latency while bulk data saturates the same connection. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Agent } from '../../../src/index.ts'
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { ConcurrencyLimit } from './concurrency-limit.ts'

/** The message type that the receiver echoes. */
export const ECHO = 'bench.echo'
/** Bulk bytes in flight: more than the socket buffers hold, but less than a link's queue. */
const OUTSTANDING = 4 * 1024 * 1024
/** Pause between control requests, in ms. */
const PAUSE = 1
/** Payload of a control request. */
const BYTES = 128

export function control(agent: Agent, job: Job, tally: Tally): Sender['run'] {
  const payload = payloads(BYTES)
  return async (messages, latency) => {
    const bulk = new AbortController()
    const filling = job.bytes === 0 ? undefined : fill(agent, job, bulk.signal).catch((e) => bulk.abort(e))
    for (let i = 0; i < messages; i++) {
      const data = payload()
      const at = performance.now()
      const reply = await agent.request('sink', data, { type: ECHO, priority: 'critical' })
      latency((performance.now() - at) * 1000)
      tally.sent(reply.routing!.correlation!, data)
      await delay(PAUSE)
      if (bulk.signal.aborted) throw bulk.signal.reason
    }
    bulk.abort()
    await filling
  }
}

async function fill(agent: Agent, { bytes, reuses }: Job, signal: AbortSignal): Promise<void> {
  const payload = payloads(bytes, reuses)
  const gate = new ConcurrencyLimit(Math.max(4, OUTSTANDING / bytes))
  while (!signal.aborted) {
    gate.pass(
      agent.send('sink', payload(), { type: 'bench.bulk', delivery: 'at-most-once', priority: 'low' }),
      () => {}
    )
    if (gate.full) await gate.room()
  }
  await gate.empty()
}
