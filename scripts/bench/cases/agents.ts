/** Side-by-side cases in the shapes that agents use. Each lists every peer that does the same job. */
import type { Job, Pattern } from '../harness/types.ts'
import { sideBySide, timed } from './peers.ts'
import { type Case, job } from './types.ts'

const GOAL = 1.5
const SUBSCRIBERS = 8
const STAGES = 3

function against(
  peers: readonly string[],
  name: string,
  unit: string,
  pattern: Pattern,
  more: Partial<Job>,
  atLeast = GOAL
): Case {
  return {
    ...sideBySide,
    name,
    unit,
    ours: timed('application', pattern, more),
    against: peers.map((peer) => ({ job: timed(peer, pattern, more), atLeast }))
  }
}

const echo = (name: string, payload: NonNullable<Job['payload']>, atLeast = GOAL): Case =>
  against(['zeromq', 'nats', 'grpc'], name, 'requests/s', 'requests', { payload, inFlight: 64, warmUp: 500 }, atLeast)

/** Timed from the first write until the other process has seen every key. */
function burst(keys: number): Case {
  const write = (contender: string) =>
    job({ contender, pattern: 'gossip-map', payload: 'stamped', messages: keys, warmUp: 2_000, inFlight: 256 })
  return {
    ...sideBySide,
    name: `agent-map-${keys / 1_000}k`,
    unit: 'keys/s',
    // Slices would be smaller bursts.
    measureBoth: undefined,
    ours: write('application'),
    against: [{ job: write('nats-kv'), atLeast: GOAL }]
  }
}

export const agentCases: readonly Case[] = [
  echo('agent-chat', 'chat'),
  echo('agent-embedding', 'embedding', 1),
  echo('agent-number-array', 'number-array', 1),
  against(['nats', 'grpc'], 'agent-tokens', 'tokens/s', 'tokens', {
    inFlight: 1_000,
    warmUp: 20_000,
    messages: 100_000
  }),
  against(['nats', 'zeromq'], 'agent-fan-out', 'messages/s', 'publish', { payload: 'stamped', copies: SUBSCRIBERS }),
  against(['zeromq', 'nats', 'grpc'], 'agent-pipeline', 'items/s', 'pipeline', { inFlight: 256, copies: STAGES }, 1),
  burst(6_000),
  burst(60_000)
]
