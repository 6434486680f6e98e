/** Gossip benchmark with twenty nodes in one process: one sends and the others receive. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Node, Rumour } from '../../../src/index.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import { Tally } from '../harness/tally.ts'
import type { Job, Measurement, Solo } from '../harness/types.ts'
import { payloads } from '../payload.ts'
import { ConcurrencyLimit } from './concurrency-limit.ts'
import { joinedNodes, stopAll } from './nodes.ts'

const TOPIC = 'bench.tick'
/** Rumour lifetime in ms, longer than a run. */
const TTL = 60_000
/** Maximum rumours waiting to be broadcast. */
const OUTSTANDING = 256
/** Queue limits large enough that listeners drop nothing. */
const ROOM = { messages: 1_000_000, bytes: 2 ** 28 }

/** Warms up, measures and stops the nodes. */
async function measured(
  job: Job,
  nodes: readonly Node[],
  run: (messages: number) => Promise<void>
): Promise<Measurement> {
  await run(job.warmUp)
  const watch = new Stopwatch()
  await run(job.messages)
  const { seconds, cpuSeconds } = watch
  await stopAll(nodes)
  return { messages: job.messages * (job.size - 1), seconds, cpuSeconds, peakMiB: 0 }
}

export const gossip: Solo = async (job) => {
  const nodes = await joinedNodes(job.size)
  const received = new Tally()
  for (const node of nodes.slice(1)) {
    const own = new Tally()
    void (async () => {
      const rumours = node.gossip.listen(TOPIC, { maxQueue: ROOM }) as AsyncIterable<Rumour<Uint8Array>>
      for await (const { message } of rumours) {
        own.read(message, message.trace?.traceparent ?? '', message.data)
        received.sent(message.id, message.data)
      }
    })()
  }
  const payload = payloads(job.bytes)
  return measured(job, nodes, async (messages) => {
    received.clear()
    const all = received.reached(messages * (job.size - 1))
    const gate = new ConcurrencyLimit(OUTSTANDING)
    for (let i = 0; i < messages; i++) {
      gate.pass(nodes[0]!.gossip.spread(TOPIC, payload(), { ttl: TTL }), () => {})
      if (gate.full) await gate.room()
    }
    await all
  })
}

export const gossipMap: Solo = async (job) => {
  const nodes = await joinedNodes(job.size)
  const maps = nodes.map((node) => node.gossip.map<Uint8Array>('bench'))
  await Promise.all(maps.map(({ ready }) => ready))
  const payload = payloads(job.bytes)
  let written = 0
  return measured(job, nodes, async (messages) => {
    for (const end = written + messages; written < end; ) {
      maps[0]!.set(`key-${written++}`, payload())
      if (written % OUTSTANDING === 0) await maps[0]!.flush()
    }
    while (maps.some((map) => map.size < written)) await delay(1)
  })
}
