import { deepStrictEqual } from 'node:assert/strict'
import type { Calls } from './calls.ts'
import { LossyLoopback } from './lossy.ts'
import { Forked } from './process.ts'
import { acquireProcess, releaseProcess } from './process-pool.ts'
import { isProfiling } from './profile.ts'
import { alternate } from './slices.ts'
import type { Job, Measurement, Phase } from './types.ts'

const CHILD = new URL('./child.ts', import.meta.url)
/** The longest round of a timed warm-up. */
const ROUND_SECONDS = 0.2
/** The share of the job's messages in one slice. */
const SLICE_SHARE = 0.1
/** The longest slice of a timed job. */
const SLICE_SECONDS = 0.15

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

/** Measures two versions of a job in alternating slices. */
export async function measureInSlices(first: Job, second: Job): Promise<[Measurement, Measurement]> {
  using one = new Pair(first, undefined)
  using other = new Pair(second, undefined)
  // A pair that starts first and then idles stays faster than the other, even with the same code.
  const whole = Math.min(...(await Promise.all([one.start(), other.start()])))
  const share = Math.min(SLICE_SHARE, SLICE_SECONDS / (first.seconds?.measured ?? 1))
  const messages = Math.max(Math.ceil(whole * share), first.seconds === undefined ? 1 : first.messages)
  const [ones, others] = await alternate(
    () => one.run(messages),
    () => other.run(messages)
  )
  return [
    { ...ones, peakMiB: await one.close() },
    { ...others, peakMiB: await other.close() }
  ]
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
