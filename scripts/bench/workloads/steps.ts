/** The load that the mesh and its peers share: jobs that run steps one after another, and do nothing else. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Latency } from '../harness/latency.ts'
import { peakMiBOf } from '../harness/other-process.ts'
import { isProfiling } from '../harness/profile.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Job, Measurement, Schedule } from '../harness/types.ts'
import { repeat } from './load.ts'

/** Calls `fn`, and resolves with its value once that is stored. */
type Step = (name: string, fn: () => Promise<string>) => Promise<string>

export interface StepRunner {
  /** Starts a job that calls `StepLoad.handle`, and resolves with its stored result. */
  run(steps: number): Promise<unknown>
  /** The ids of the server processes. */
  pids(): Promise<readonly number[]>
  /** Starts CPU profiles in the server processes. */
  profile?(): Promise<void>
}

/** Keeps `inFlight` jobs of `size` steps running. Each measured message is one step, or one job if `size` is 0. */
export class StepLoad {
  readonly #job: Job
  readonly #latency = new Latency()
  /** Text, because the peers store JSON and would pay extra for bytes. */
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

  async measure(runner: StepRunner, schedule: Schedule): Promise<Measurement> {
    const { warmUp, measured } = this.#job.seconds!
    await this.#runFor(warmUp, runner)
    const pids = await runner.pids()
    if (isProfiling()) await runner.profile?.()
    const total = await schedule(async (share) => {
      this.#latency.clear()
      const watch = new Stopwatch(pids)
      const messages = await this.#runFor(measured * share, runner)
      return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, ...this.#latency.percentiles() }
    })
    return { ...total, peakMiB: pids.reduce((sum, pid) => sum + peakMiBOf(pid), 0) }
  }

  /** Starts jobs until the time is up, and resolves with the number of messages once all have finished. */
  async #runFor(seconds: number, { run }: StepRunner): Promise<number> {
    const { inFlight, size } = this.#job
    const deadline = performance.now() + seconds * 1_000
    let jobs = 0
    this.#calls = 0
    await repeat(inFlight, inFlight, async () => {
      do {
        const at = performance.now()
        assert.equal(await run(size), size)
        if (size === 0) this.#latency.record((performance.now() - at) * 1_000)
        jobs++
      } while (performance.now() < deadline)
    })
    assert.equal(this.#calls, jobs * size, 'A step was lost or repeated.')
    return size === 0 ? jobs : jobs * size
  }
}
