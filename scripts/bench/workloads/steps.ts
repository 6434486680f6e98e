/** The load that the mesh and DBOS share: jobs that run steps one after another, and do nothing else. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Latency } from '../harness/latency.ts'
import { peakMiBOf } from '../harness/other-process.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Measurement } from '../harness/types.ts'
import { repeat } from './load.ts'

/** Calls `fn`, and resolves with its value once that is stored. */
type Step = (name: string, fn: () => Promise<string>) => Promise<string>

export interface StepRunner {
  /** Starts a job that calls `StepLoad.handle`, and resolves with its stored result. */
  run(steps: number): Promise<unknown>
  /** The ids of the server processes. */
  pids(): Promise<readonly number[]>
}

/** Keeps `inFlight` jobs of `size` steps running. Each measured message is one step. */
export class StepLoad {
  readonly #job: Job
  readonly #latency = new Latency()
  /** Text, because DBOS stores JSON and would pay extra for bytes. */
  readonly #text: string
  #calls = 0

  constructor(job: Job) {
    this.#job = job
    this.#text = randomBytes(job.bytes / 2).toString('hex')
  }

  /** The body of a job. It times each step and checks its value. */
  async handle(steps: number, step: Step): Promise<number> {
    for (let i = 0; i < steps; i++) {
      const value = `${i}${this.#text}`.slice(0, this.#job.bytes)
      const at = performance.now()
      const stored = await step(`step-${i}`, async () => {
        this.#calls++
        return value
      })
      this.#latency.record((performance.now() - at) * 1_000)
      assert.equal(stored, value)
    }
    return steps
  }

  async measure(runner: StepRunner): Promise<Measurement> {
    await this.#runFor(this.#job.seconds!.warmUp, runner)
    this.#latency.clear()
    const pids = await runner.pids()
    const watch = new Stopwatch(pids)
    const messages = await this.#runFor(this.#job.seconds!.measured, runner)
    const { seconds, cpuSeconds } = watch
    const peakMiB = pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0)
    return { messages, seconds, cpuSeconds, peakMiB, ...this.#latency.percentiles() }
  }

  /** Starts jobs until the time is up, and resolves with the number of steps once all have finished. */
  async #runFor(seconds: number, { run }: StepRunner): Promise<number> {
    const { inFlight, size } = this.#job
    const deadline = performance.now() + seconds * 1_000
    let steps = 0
    this.#calls = 0
    await repeat(inFlight, inFlight, async () => {
      do {
        assert.equal(await run(size), size)
        steps += size
      } while (performance.now() < deadline)
    })
    assert.equal(this.#calls, steps, 'A step was lost or repeated.')
    return steps
  }
}
