import { deepStrictEqual } from 'node:assert/strict'
import type { Calls } from './calls.ts'
import { median } from './compare.ts'
import { LossyLoopback } from './lossy.ts'
import { Forked } from './process.ts'
import { acquireProcess, releaseProcess } from './process-pool.ts'
import { isProfiling } from './profile.ts'
import type { Job, Measurement } from './types.ts'

const CHILD = new URL('./child.ts', import.meta.url)
/** The longest round of a timed warm-up. */
const ROUND_SECONDS = 0.2
/** The slices of each version, and the share of the job's messages in one of them. */
const SLICES = 20
const SLICE_SHARE = 0.1

type Phase = Omit<Measurement, 'peakMiB'>

/** The two processes of a job. */
class Pair implements Disposable {
  readonly #job: Job
  readonly #lossy: LossyLoopback | undefined
  readonly #receiver: Forked<Calls>
  readonly #sender: Forked<Calls>
  #isReusable = false

  constructor(job: Job, deadline: number | undefined) {
    const lossy = job.loss === undefined ? undefined : new LossyLoopback(job.loss)
    const begin = () =>
      lossy ? new Forked<Calls>(CHILD, undefined, lossy.whereabouts) : acquireProcess<Calls>(CHILD, job, deadline)
    this.#job = job
    this.#lossy = lossy
    this.#receiver = begin()
    this.#sender = begin()
  }

  /** Connects and warms up. Returns the number of messages to measure. */
  async start(): Promise<number> {
    const [job, receiver, sender] = [this.#job, this.#receiver.calls, this.#sender.calls]
    await Promise.all([receiver.load(job), sender.load(job)])
    await sender.connect(job, await receiver.listen(job))
    const messages = await warmUp(job, (count) => this.run(count))
    if (isProfiling()) await Promise.all([receiver.profile(job), sender.profile(job)])
    return messages
  }

  /** Sends the messages and verifies the received data. */
  async run(messages: number): Promise<Phase> {
    await this.#receiver.calls.expect(messages * (this.#job.copies ?? 1))
    const ran = await this.#sender.calls.run(messages)
    const finished = await this.#receiver.calls.finished()
    deepStrictEqual(finished.account, ran.account, 'the received data differs from the sent data')
    return {
      messages,
      seconds: Math.max(Number(ran.at - ran.from), Number(finished.at - ran.from)) / 1e9,
      ...finished.latency,
      ...ran.latency,
      cpuSeconds: ran.cpuSeconds + finished.cpuSeconds,
      receiverSeconds: finished.cpuSeconds,
      ...(finished.extra === undefined ? {} : { extra: finished.extra })
    }
  }

  /** Returns the peak memory of both ends in MiB. */
  async close(): Promise<number> {
    const peakMiB = (await this.#sender.calls.close()) + (await this.#receiver.calls.close())
    this.#isReusable = this.#job.used === true && this.#lossy === undefined
    return peakMiB
  }

  [Symbol.dispose](): void {
    for (const child of [this.#receiver, this.#sender]) {
      if (this.#isReusable) releaseProcess(CHILD, child)
      else child.end()
    }
    this.#lossy?.[Symbol.dispose]()
  }
}

/** Runs a job between two processes. `deadline` is the timeout per phase, in ms. */
export async function measurePair(job: Job, deadline?: number): Promise<Measurement> {
  using pair = new Pair(job, deadline)
  const measured = await pair.run(await pair.start())
  return { ...measured, peakMiB: await pair.close() }
}

/**
 * Measures two versions of a job in alternating slices. The speed of a shared machine drifts by more than a tenth
 * within seconds, so only short slices meet the same conditions. Each slice ends with empty queues, which lowers
 * both rates.
 */
export async function measureInSlices(first: Job, second: Job): Promise<[Measurement, Measurement]> {
  using one = new Pair(first, undefined)
  using other = new Pair(second, undefined)
  // A pair that starts first and then idles stays faster than the other, even with the same code.
  const whole = Math.min(...(await Promise.all([one.start(), other.start()])))
  const messages = Math.max(Math.ceil(whole * SLICE_SHARE), first.seconds === undefined ? 1 : first.messages)
  const [ones, others]: [Phase[], Phase[]] = [[], []]
  while (ones.length < SLICES) {
    ones.push(await one.run(messages))
    others.push(await other.run(messages), await other.run(messages))
    ones.push(await one.run(messages))
  }
  return [
    { ...total(ones), peakMiB: await one.close() },
    { ...total(others), peakMiB: await other.close() }
  ]
}

/** Latencies are the medians of the slices' percentiles. */
function total(slices: readonly Phase[]): Phase {
  const sum = (field: 'messages' | 'seconds' | 'cpuSeconds') => slices.reduce((all, slice) => all + slice[field], 0)
  const typical = (field: 'p50' | 'p99') => median(slices.map((slice) => slice[field]!))
  return {
    messages: sum('messages'),
    seconds: sum('seconds'),
    cpuSeconds: sum('cpuSeconds'),
    ...(slices[0]!.p50 !== undefined && { p50: typical('p50'), p99: typical('p99') })
  }
}

/** Returns the number of messages to measure. */
async function warmUp(job: Job, run: (messages: number) => Promise<Phase>): Promise<number> {
  let messages = job.warmUp
  let { seconds } = await run(messages)
  if (job.seconds === undefined) return job.messages
  for (let spent = seconds; spent < job.seconds.warmUp; spent += seconds) {
    messages = Math.max(job.warmUp, Math.ceil((messages / seconds) * Math.min(ROUND_SECONDS, spent)))
    seconds = (await run(messages)).seconds
  }
  return Math.max(job.messages, Math.ceil((messages / seconds) * job.seconds.measured))
}
