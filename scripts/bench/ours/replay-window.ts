/** Measures the memory used for replay protection of messages and broadcasts. */
import { setTimeout as delay } from 'node:timers/promises'
import { HEAP_HELD, held } from '../harness/heap.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Solo } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { ConcurrencyLimit } from './concurrency-limit.ts'
import { joinedNodes, stopAll } from './nodes.ts'

const TOPIC = 'bench.tick'
/** Ordering is off, because each message would otherwise wait for the preceding publication. */
const ASKED = { authenticate: true, ordering: 'none' } as const
const OUTSTANDING = 256
/** Queue limits large enough that nothing is dropped. */
const ROOM = { messages: 1_000_000, bytes: 2 ** 28 }
/** Time for publishers' repair buffers and initial channels to reach a steady state, in ms. */
const SETTLED = 1_000

/** Alternates direct messages and gossiped publications, and measures the heap of both nodes. */
export const replayWindow: Solo = async (job) => {
  const nodes = await joinedNodes(2, { limits: { directFanout: 0 } })
  let heard = 0
  const reader = await nodes[1]!.agent('reader', { receive: () => void heard++ })
  const subscription = reader.subscribe(TOPIC, {
    delivery: 'at-most-once',
    maxQueue: ROOM,
    highWatermark: ROOM.messages
  })
  await subscription.ready
  void (async () => {
    for await (const _ of subscription) heard++
  })()
  const writer = await nodes[0]!.agent('writer')
  const payload = payloads(job.bytes)
  const run = async (messages: number): Promise<number> => {
    heard = 0
    const gate = new ConcurrencyLimit(OUTSTANDING)
    for (let i = 0; i < messages; i += 2) {
      gate.pass(writer.send('reader', payload(), ASKED), () => {})
      gate.pass(writer.publish(TOPIC, payload(), ASKED), () => {})
      if (gate.full) await gate.room()
    }
    await gate.empty()
    while (heard < messages) await delay(1)
    await delay(SETTLED)
    return (await held()).heap
  }
  const before = await run(job.warmUp)
  const watch = new Stopwatch()
  const after = await run(job.messages)
  const { seconds, cpuSeconds } = watch
  await stopAll(nodes)
  return { messages: job.messages, seconds, cpuSeconds, peakMiB: 0, extra: { [HEAP_HELD]: (after - before) / 1e6 } }
}
