import { deepStrictEqual } from 'node:assert/strict'
import type { Calls, Finished, Ran } from './calls.ts'
import { LossyLoopback } from './lossy.ts'
import { Forked } from './process.ts'
import { acquireProcess, releaseProcess } from './process-pool.ts'
import type { Job, Measurement } from './types.ts'

const CHILD = new URL('./child.ts', import.meta.url)

/** Runs a job between two processes and verifies the received data. `deadline` is the timeout per phase, in ms. */
export async function measurePair(job: Job, deadline?: number): Promise<Measurement> {
  using lossy = job.loss === undefined ? undefined : new LossyLoopback(job.loss)
  const begin = () =>
    lossy ? new Forked<Calls>(CHILD, undefined, lossy.whereabouts) : acquireProcess<Calls>(CHILD, job.used, deadline)
  const [receiver, sender] = [begin(), begin()]
  let again = false
  try {
    await Promise.all([receiver.calls.load(job), sender.calls.load(job)])
    const address = await receiver.calls.listen(job)
    await sender.calls.connect(job, address)
    await phase(job.warmUp, receiver.calls, sender.calls)
    const { ran, finished } = await phase(job.messages, receiver.calls, sender.calls)
    const seconds = (at: bigint) => Number(at - ran.from) / 1e9
    const peaks = [await sender.calls.close(), await receiver.calls.close()]
    again = job.used === true && lossy === undefined
    return {
      messages: job.messages,
      seconds: Math.max(seconds(ran.at), seconds(finished.at)),
      ...(ran.p50 === undefined || ran.p99 === undefined ? {} : { p50: ran.p50, p99: ran.p99 }),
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

async function phase(messages: number, receiver: Calls, sender: Calls): Promise<{ ran: Ran; finished: Finished }> {
  await receiver.expect(messages)
  const ran = await sender.run(messages)
  const finished = await receiver.finished()
  deepStrictEqual(finished.account, ran.account, 'what was received is not what was sent')
  return { ran, finished }
}
