/** Streams of 50 tokens a second, each with a follower: the model and the load generator that all contenders share. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { Latency } from '../harness/latency.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Phase } from '../harness/types.ts'

const TOKEN_MS = 20
/** The streams start evenly within this share of their duration. */
const RAMP = 0.2

/** Starts a stream of `count` tokens, and resolves at its end. */
export type Follow = (count: number, onToken: (token: unknown) => void) => Promise<void>

/** Each token is the wall-clock ms at which it is due, so a producer that lags adds to the delay. */
export async function* model(count: number): AsyncGenerator<string> {
  const start = Date.now()
  for (let i = 1; i <= count; i++) {
    const due = start + i * TOKEN_MS
    await delay(Math.max(0, due - Date.now()))
    yield String(due)
  }
}

/**
 * Follows `width` streams of `tokens` each, and rejects if a token is lost, repeated or reordered. CPU time covers this
 * process and `pids`.
 */
export async function followStreams(
  follow: Follow,
  width: number,
  tokens: number,
  pids: readonly number[] = []
): Promise<Phase> {
  const latency = new Latency()
  const duration = tokens * TOKEN_MS

  async function followOne(_: unknown, index: number): Promise<void> {
    await delay((index * RAMP * duration) / width)
    let [count, last] = [0, 0]
    await follow(tokens, (token) => {
      const due = Number(token)
      assert.ok(due > last, 'A token was repeated or reordered.')
      latency.record(Math.min(performance.timeOrigin + performance.now() - due, 60_000) * 1_000)
      last = due
      count++
    })
    assert.equal(count, tokens, 'Tokens were lost or repeated.')
  }

  /** From the start of the last stream until the first one is due to end. */
  async function coresAtFullLoad(): Promise<number> {
    await delay(RAMP * duration)
    const watch = new Stopwatch(pids)
    await delay((1 - RAMP) * duration)
    return watch.cpuSeconds / watch.seconds
  }

  const watch = new Stopwatch(pids)
  const [cores] = await Promise.all([coresAtFullLoad(), ...Array.from({ length: width }, followOne)])
  const { seconds, cpuSeconds } = watch
  const percentiles = latency.percentiles()
  const extra = { 'p50 ms': percentiles.p50! / 1_000, cores }
  return { messages: width * tokens, seconds, cpuSeconds, ...percentiles, extra }
}
