/** An agent that sends requests and messages to an Erlang process. */

import { atom } from '../../../protocols/distributed-erlang/index.ts'
import { type Agent, createNode } from '../../../src/index.ts'
import { until } from '../../../test/kit/until.ts'
import { COOKIE, SINK_NODE, timed, withSink } from '../baselines/erlang.ts'
import type { Solo } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { ConcurrencyLimit } from './concurrency-limit.ts'

/** The registered name of the Erlang process. */
const TO = 'sink'

export const toErlang: Solo = (job) =>
  withSink(async (sink, { port }) => {
    const peers = { [SINK_NODE]: { agents: [TO] } }
    await using node = await createNode({
      transports: { erlang: { name: 'phoenix@127.0.0.1', cookie: COOKIE, epmdPort: port, peers } }
    })
    const agent = await node.agent('source')
    await until('the connection', () => node.agents(TO).length > 0)
    const payload = payloads(job.bytes)
    return await timed(job, [sink.pid], (messages) =>
      job.pattern === 'requests' ? ask(agent, payload, messages, job.inFlight) : flood(agent, payload, messages)
    )
  })

async function flood(agent: Agent, payload: () => Uint8Array, messages: number): Promise<void> {
  for (let i = 0; i < messages; i++) await agent.send(TO, payload(), { delivery: 'at-most-once' })
  const { data } = await agent.request(TO, atom('counted'), { timeout: 60_000 })
  if (data !== messages) throw new Error(`${data} of ${messages} arrived`)
}

async function ask(agent: Agent, payload: () => Uint8Array, messages: number, inFlight: number): Promise<void> {
  const gate = new ConcurrencyLimit(inFlight)
  for (let i = 0; i < messages; i++) {
    if (gate.full) await gate.room()
    gate.pass(agent.request(TO, payload(), { timeout: 60_000 }), () => {})
  }
  await gate.empty()
}
