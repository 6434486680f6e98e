/** Worker pools. The nodes share one process and talk over TCP. Handlers sleep, as if they waited for a model. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, type Message, type Node } from '../../../src/index.ts'
import { Stopwatch } from '../harness/stopwatch.ts'
import type { Solo } from '../harness/types.ts'
import { jobDurations } from '../job-durations.ts'
import { joinedNodes, stopAll } from './nodes.ts'

const TYPE = 'bench.job'
const SENDERS = 3
/** Covers a request's wait behind the whole batch. */
const BATCH_TIMEOUT_MS = 100_000
/** How often each worker is replaced. */
const ROUNDS = 2

/** Submits all jobs at once to `size` workers with one slot each, and times them until the last is acknowledged. */
export const makespan: Solo = async ({ messages, size, pattern }) => {
  const nodes = await joinedNodes(SENDERS + size)
  let runs = 0
  const run = async ({ data }: Message): Promise<void> => {
    runs++
    await sleep(data as number)
  }
  const handler = [run, { concurrency: 1 }] as const
  for (const node of nodes.slice(SENDERS)) await node.agent('worker', { receive: handler, handle: { [TYPE]: handler } })
  const senders = await Promise.all(nodes.slice(0, SENDERS).map((node) => node.agent('planner')))
  await until(() => nodes.every((node) => node.agents('worker').length === size))

  const watch = new Stopwatch()
  await Promise.all(
    jobDurations(messages).map((duration, i) => {
      const sender = senders[i % SENDERS]!
      return pattern === 'pool-requests'
        ? sender.request('worker', duration, { type: TYPE, timeout: BATCH_TIMEOUT_MS })
        : sender.send('worker', duration, { type: TYPE })
    })
  )
  const { seconds, cpuSeconds } = watch
  await stopAll(nodes)
  if (runs !== messages) throw new Error(`${messages} jobs ran ${runs} times`)
  return { messages, seconds, cpuSeconds, peakMiB: 0 }
}

/** Keeps `inFlight` requests open with default options while the workers are drained and replaced one by one. */
export const rollingRestart: Solo = async ({ messages, inFlight, size }) => {
  const front = await createNode()
  const caller = await front.agent('caller')
  const workers = await Promise.all(Array.from({ length: size }, () => startWorker(front)))
  let started = 0
  let failed = 0
  let restarts = 0
  const planned = ROUNDS * size

  const call = async (): Promise<void> => {
    // The load outlasts the last restart, however slow the drains are.
    while (started < messages || restarts < planned) {
      const number = started++
      const reply = await caller.request('worker', number, { type: TYPE }).catch((error: unknown) => {
        if (failed === 0) console.error('First failed call:', error)
      })
      if (reply?.data !== number) failed++
    }
  }
  const restart = async (): Promise<void> => {
    for (; restarts < planned; restarts++) {
      await until(() => started >= (messages * (restarts + 1)) / (planned + 2))
      await workers[restarts % size]!.stop({ drain: true })
      workers[restarts % size] = await startWorker(front)
    }
  }

  const watch = new Stopwatch()
  await Promise.all([restart(), ...Array.from({ length: inFlight }, call)])
  const { seconds, cpuSeconds } = watch
  await stopAll([front, ...workers])
  return { messages: started, seconds, cpuSeconds, peakMiB: 0, extra: { 'failed calls': failed, restarts } }
}

/** The pool has fewer slots than there are open requests, so a draining worker has running and queued requests. */
async function startWorker(front: Node): Promise<Node> {
  const node = await createNode({ bootstrap: front.multiaddrs.map(String) })
  await node.ready()
  const echo = ({ data }: Message): Promise<unknown> => sleep(2 + ((data as number) % 25), data)
  const { instance } = await node.agent('worker', { handle: { [TYPE]: [echo, { concurrency: 12 }] } })
  await until(() => front.agents('worker').some((agent) => agent.instance === instance))
  return node
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(5)
}
