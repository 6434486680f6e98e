/** Entry point of a forked process that runs one endpoint of a contender for the parent. */
import { flushCompileCache } from 'node:module'
import { contender } from '../contenders.ts'
import type { Calls } from './calls.ts'
import { ownPeakMiB, peakMiBOf } from './other-process.ts'
import { profileName, saveProfile, startProfile } from './profile.ts'
import { serveCalls } from './serve-calls.ts'
import { Stopwatch } from './stopwatch.ts'
import { Tally } from './tally.ts'
import type { Receiver, Sender } from './types.ts'

const tally = new Tally()
let receiver: Receiver | undefined
let sender: Sender | undefined
let watch: Stopwatch
let reached: Promise<bigint>

serveCalls<Calls>({
  async load(job) {
    await contender(job.contender)
    flushCompileCache()
  },

  async listen(job) {
    receiver = await (await contender(job.contender)).receive(job, tally)
    return receiver.address
  },

  async connect(job, address) {
    sender = await (await contender(job.contender)).connect(job, address, tally)
  },

  async profile(job) {
    await receiver?.profile?.()
    await startProfile(`${profileName(job)}-${receiver === undefined ? 'sender' : 'receiver'}`)
  },

  async expect(messages) {
    await receiver?.expect?.(messages)
    tally.clear()
    watch = new Stopwatch(receiver?.processes)
    reached = tally.reached(messages)
  },

  async finished() {
    const extra = await receiver?.sent?.()
    let at = await reached
    if (receiver?.committed !== undefined) {
      await receiver.committed()
      at = process.hrtime.bigint()
    }
    return { at, account: tally.account(), cpuSeconds: watch.cpuSeconds, latency: tally.latency.percentiles(), extra }
  },

  async run(messages) {
    tally.clear()
    const { record } = tally.latency
    watch = new Stopwatch()
    await sender!.run(messages, record)
    const at = process.hrtime.bigint()
    return {
      from: watch.from,
      at,
      account: tally.account(),
      cpuSeconds: watch.cpuSeconds,
      latency: tally.latency.percentiles()
    }
  },

  async close() {
    const others = receiver?.processes ?? []
    const peakMiB = others.reduce((sum, pid) => sum + peakMiBOf(pid), ownPeakMiB())
    await saveProfile()
    await receiver?.close()
    await sender?.close()
    // This process may serve another measurement, in either role.
    receiver = sender = undefined
    return peakMiB
  }
})
