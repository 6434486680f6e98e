/** Measures requests, streams and pipelines within one node. */

import { type Agent, createNode, type Message, type Node } from '../../../src/index.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Solo } from '../harness/types.ts'
import { type SampleMessage, sampleMessage } from '../sample-message.ts'

/** Requests `count` values and returns their sum. */
type Ask = (count: number, caller: Agent, node: Node, inFlight: number) => Promise<number>

const value = ({ data }: Message): number => (data as SampleMessage).value

function* readings(count: number): Generator<SampleMessage> {
  for (let i = 0; i < count; i++) yield sampleMessage(i)
}

/** Replies between two agents of one node. */
const answered =
  (ask: Ask): Solo =>
  async ({ messages, warmUp, inFlight }) => {
    await using node = await createNode({ name: 'local' })
    await node.agent('worker', {
      handle: { value, values: ({ data }: Message) => readings(data as number) }
    })
    const caller = await node.agent('caller')
    await ask(warmUp, caller, node, inFlight)
    const watch = new Stopwatch()
    const sum = await ask(messages, caller, node, inFlight)
    const measured = { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0 }
    const expected = readings(messages).reduce((total, { value }) => total + value, 0)
    if (sum !== expected) throw new Error(`the replies add up to ${sum}, not ${expected}`)
    return measured
  }

export const localRequests = answered(async (count, caller, _node, inFlight) => {
  let sum = 0
  let next = 0
  const work = async () => {
    while (next < count) {
      const { data } = await caller.request('worker', sampleMessage(next++), { type: 'value' })
      sum += data as number
    }
  }
  await Promise.all(Array.from({ length: inFlight }, work))
  return sum
})

/** The parts of one stream. */
export const localStream = answered(async (count, caller) => {
  let sum = 0
  for await (const part of caller.stream('worker', count, { type: 'values', timeout: 60_000 })) sum += value(part)
  return sum
})

/** The items of a pipeline of one stage. */
export const pipeline = answered(async (count, _caller, node, concurrency) => {
  await using values = await node.pipeline('values', { stages: [{ name: 'value', agent: 'worker', concurrency }] })
  let sum = 0
  for await (const value of values.process(readings(count))) sum += value as number
  return sum
})
