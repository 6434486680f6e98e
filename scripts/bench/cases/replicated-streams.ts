/** Benchmark cases for jobs that each stream 50 tokens a second: against direct reply streams, and against JetStream. */

import { missingPrograms } from '../baselines/broker.ts'
import { measureSolo } from '../harness/solo.ts'
import type { Job } from '../harness/types.ts'
import { type Case, type ComparedWith, job } from './types.ts'

/** Timeout in ms, sufficient for a contender that falls far behind its tokens. */
const DEADLINE_MS = 300_000
const TOKENS = 500

const lacksNats = missingPrograms('nats-server')

type Figure = 'cpu' | 'cores' | 'p50' | 'p99'

const FIGURES: Record<Figure, Pick<Case, 'unit' | 'value'>> = {
  cpu: { unit: 'µs of CPU', value: ({ cpuSeconds, messages }) => (cpuSeconds * 1e6) / messages },
  cores: { unit: 'cores', value: ({ extra }) => extra!['cores']! },
  p50: { unit: 'ms p50', value: ({ p50 }) => p50! / 1_000 },
  p99: { unit: 'ms p99', value: ({ p99 }) => p99! / 1_000 }
}

const streams = (contender: string, size: number, warmUp: number): Job =>
  job({ contender, pattern: 'replicated-streams', size, messages: TOKENS, warmUp })

const direct = (ours: Job): ComparedWith => ({ name: 'direct', job: { ...ours, contender: 'direct-streams' } })

/** A JetStream that syncs stores too few messages a second to carry either load. */
const jetstream = (ours: Job): ComparedWith => ({
  name: 'jetstream-unsynced',
  job: { ...ours, contender: 'nats-tokens' },
  lacks: lacksNats
})

/** The cases of one size report different figures of the same measurements. */
function figure(size: string, name: Figure, ours: Job, against: ComparedWith[]): Case {
  return {
    ...FIGURES[name],
    name: `replicated-streams-${size}-${name}`,
    // The smoke test runs only the first baseline of a kind.
    kind: name === 'cpu' ? 'streams against JetStream' : 'streams against replies',
    ...(lacksNats === undefined && { sideBySide: true }),
    runs: 3,
    lacks: missingPrograms(),
    measure: (it) => measureSolo(it, DEADLINE_MS),
    ours,
    against
  }
}

const FEW = streams('streaming-jobs', 100, 150)
const MANY = streams('streaming-jobs', 1_000, 50)

export const replicatedStreams: readonly Case[] = [
  figure('100', 'cpu', FEW, [jetstream(FEW), direct(FEW)]),
  figure('100', 'cores', FEW, [direct(FEW), jetstream(FEW), { name: 'half-a-core', limit: 0.5, atMost: 1 }]),
  figure('100', 'p50', FEW, [direct(FEW), jetstream(FEW)]),
  figure('100', 'p99', FEW, [direct(FEW), jetstream(FEW), { name: '100-ms', limit: 100, atMost: 1 }]),
  figure('1k', 'cpu', MANY, [
    { ...jetstream(MANY), atMost: 1 },
    { ...direct(MANY), atMost: 1.2 }
  ]),
  figure('1k', 'cores', MANY, [direct(MANY), jetstream(MANY)]),
  figure('1k', 'p50', MANY, [direct(MANY), jetstream(MANY)]),
  figure('1k', 'p99', MANY, [direct(MANY), jetstream(MANY), { name: '250-ms', limit: 250, atMost: 1 }])
]
