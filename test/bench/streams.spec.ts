import assert from 'node:assert/strict'
import { replicatedStreams } from '../../scripts/bench/cases/replicated-streams.ts'
import { Comparison } from '../../scripts/bench/harness/compare.ts'
import type { Job } from '../../scripts/bench/harness/types.ts'
import { type Follow, followStreams, model } from '../../scripts/bench/workloads/streams.ts'

describe('the benchmark of streaming jobs', () => {
  /** Delivers the model's tokens after `change` has rearranged them. */
  const through =
    (change: (tokens: string[]) => string[]): Follow =>
    async (count, onToken) => {
      for (const token of change(await Array.fromAsync(model(count)))) onToken(token)
    }

  it('counts the tokens of all streams, and times each from when it was due', async () => {
    const { messages, p99 } = await followStreams(
      through((tokens) => tokens),
      2,
      4
    )
    assert.equal(messages, 8)
    // The first token is held until the fourth, which is due 60 ms later.
    assert.ok(p99! >= 50_000, `p99 is ${p99} µs`)
  })

  const faults: Record<string, (tokens: string[]) => string[]> = {
    lost: (tokens) => tokens.toSpliced(1, 1),
    'lost at the end': (tokens) => tokens.slice(0, -1),
    repeated: (tokens) => tokens.with(1, tokens[0]!),
    reordered: (tokens) => tokens.toReversed()
  }
  for (const [fault, change] of Object.entries(faults)) {
    it(`fails if a token is ${fault}`, () => assert.rejects(followStreams(through(change), 1, 3), /repeated/))
  }

  it('measures each contender once for all rows of a size', async () => {
    const measured: string[] = []
    const measure = async ({ contender, size }: Job) => {
      measured.push(`${contender} ${size}`)
      return { messages: 1, seconds: 1, cpuSeconds: 1, peakMiB: 1, p50: 1, p99: 1, extra: { cores: 1 } }
    }
    const comparison = new Comparison(() => {})
    const pace = { runs: 1, divisor: 1, maxSize: Infinity, baselines: Infinity, used: false }
    for (const it of replicatedStreams) await comparison.compare({ ...it, measure }, pace)
    assert.deepEqual(
      measured.sort(),
      ['direct-streams', 'nats-tokens', 'streaming-jobs'].flatMap((name) => [`${name} 100`, `${name} 1000`])
    )
  })
})
