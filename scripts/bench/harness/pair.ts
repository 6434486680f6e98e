import { deepStrictEqual } from 'node:assert/strict'
import type { Calls, Finished, Ran } from './calls.ts'
import { LossyLoopback } from './lossy.ts'
import { Forked } from './process.ts'
import { acquireProcess, releaseProcess } from './process-pool.ts'
import { isProfiling } from './profile.ts'
import type { Job, Measurement } from './types.ts'

const CHILD = new URL('./child.ts', import.meta.url)
/** The longest round of a timed warm-up. */
const ROUND_SECONDS = 0.2

interface Phase {
  ran: Ran
  finished: Finished
  seconds: number
}

/** Runs a job between two processes and verifies the received data. `deadline` is the timeout per phase, in ms. */
export async function measurePair(job: Job, deadline?: number): Promise<Measurement> {
  using lossy = job.loss === undefined ? undefined : new LossyLoopback(job.loss)
  const begin = () =>
    lossy ? new Forked<Calls>(CHILD, undefined, lossy.whereabouts) : acquireProcess<Calls>(CHILD, job, deadline)
  const [receiver, sender] = [begin(), begin()]
  let again = false
  try {
    await Promise.all([receiver.calls.load(job), sender.calls.load(job)])
    const address = await receiver.calls.listen(job)
    await sender.calls.connect(job, address)
    const run = (messages: number) => phase(messages, job.copies ?? 1, receiver.calls, sender.calls)
    const messages = await warmUp(job, run)
    if (isProfiling()) await Promise.all([receiver.calls.profile(job), sender.calls.profile(job)])
    const { ran, finished, seconds } = await run(messages)
    const peaks = [await sender.calls.close(), await receiver.calls.close()]
    again = job.used === true && lossy === undefined
    return {
      messages,
      seconds,
      ...finished.latency,
      ...ran.latency,
      cpuSeconds: ran.cpuSeconds + finished.cpuSeconds,
      receiverSeconds: finished.cpuSeconds,
      peakMiB: peaks[0]! + peaks[1]!,
      ...(finished.extra === undefined ? {} : { extra: finished.extra })
    }
  } finally {
    for (const child of [receiver, sender]) {
      if (again) releaseProcess(CHILD, child)
      else child.end()
    }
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

async function phase(messages: number, copies: number, receiver: Calls, sender: Calls): Promise<Phase> {
  await receiver.expect(messages * copies)
  const ran = await sender.run(messages)
  const finished = await receiver.finished()
  deepStrictEqual(finished.account, ran.account, 'the received data differs from the sent data')
  return { ran, finished, seconds: Math.max(Number(ran.at - ran.from), Number(finished.at - ran.from)) / 1e9 }
}
