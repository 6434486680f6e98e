/** Fills the control plane with waiting jobs, kills its leader, replaces that voter, and searches the jobs. */

import { setTimeout as delay } from 'node:timers/promises'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Node } from '../../../../src/index.ts'
import { peakMiBOf } from '../../harness/other-process.ts'
import { poll } from '../../harness/poll.ts'
import { isProfiling } from '../../harness/profile.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { payloads } from '../../payload.ts'
import { repeat } from '../../workloads/load.ts'
import { ControlPlane, joinAsClient, Voter } from '../control-plane/control-plane.ts'

const OPTIONS = { durable: 'replicated', timeout: 60_000 } as const
const MB_PER_MIB = 2 ** 20 / 1e6
/** The first worker is slow, so that it leaves the backlog nearly whole. */
const JOB_MS = 100
/** During the catch-up, this many loops each submit a job and then pause. */
const WRITERS = 16
const WRITER_PAUSE_MS = 10
const CATCH_UP_TIMEOUT_MS = 600_000

/** The measured time is that of submitting the backlog. The other figures are in `extra`. */
export const backlog: Solo = async (job) => {
  await using plane = await ControlPlane.start(JOBS_GROUP, { replaceAfter: 1_000 })
  await using node = await joinAsClient('producer', plane.addresses)
  await using spare = await joinAsClient('spare', plane.addresses)
  const producer = await node.agent('producer')
  const payload = payloads(job.bytes)
  const submit = (agent: string) => producer.send(agent, payload(), OPTIONS)

  await node.agent('warm-up', { receive: [() => {}, { concurrency: job.inFlight }] })
  await repeat(job.warmUp, job.inFlight, () => submit('warm-up'))
  await poll('the warm-up', async () => (await countOf(node, 'warm-up')).unfinished === 0, { interval: 20 })

  if (isProfiling()) await plane.startProfiles(`${job.pattern}-${job.messages}`)
  const watch = new Stopwatch(plane.pids)
  const oldest = await submit('worker')
  await repeat(job.messages - 1, job.inFlight, () => submit('worker'))
  const { seconds, cpuSeconds } = watch

  const failover = await killLeader(plane, node, spare)
  const catchUp = await replaceVoter(plane, () => submit('worker'))
  const searchMs = await search(node, oldest.id.slice(0, -1), [oldest.id])
  const emptySearchMs = await search(node, `${oldest.id}-`, [])
  const peaks = [failover.peakMiB, ...plane.pids.map(peakMiBOf)]

  const { unfinished, succeeded } = await countOf(node, 'worker')
  const accepted = job.messages + catchUp.writes
  if (unfinished + succeeded !== accepted) {
    throw new Error(`${accepted} jobs were accepted, but ${unfinished} are unfinished and ${succeeded} have succeeded.`)
  }
  const extra = {
    'largest voter MB': Math.max(...peaks) * MB_PER_MIB,
    'old leader MB': peaks[0]! * MB_PER_MIB,
    'second voter MB': peaks[1]! * MB_PER_MIB,
    'third voter MB': peaks[2]! * MB_PER_MIB,
    'new voter MB': peaks[3]! * MB_PER_MIB,
    'failover ms': failover.ms,
    'search ms': searchMs,
    'empty search ms': emptySearchMs,
    'catch-up s': catchUp.seconds,
    'writes/s meanwhile': catchUp.writes / catchUp.seconds,
    'slowest write ms': catchUp.slowestMs
  }
  return { messages: job.messages, seconds, cpuSeconds, peakMiB: peaks.reduce((sum, peak) => sum + peak), extra }
}

/**
 * Times the first dispatch by the next leader. The busy worker may still hold jobs from the old leader, so the clock
 * stops at a second worker, which registers after the old leader has exited.
 */
async function killLeader(plane: ControlPlane, busy: Node, spare: Node): Promise<{ ms: number; peakMiB: number }> {
  const first = await startWorker(busy)
  await first.firstJob()
  const leader = await plane.leader()
  await leader.calls.saveProfile()
  const peakMiB = peakMiBOf(leader.pid)
  const killedAt = performance.now()
  await plane.kill(leader)
  const second = await startWorker(spare)
  const ms = (await second.firstJob()) - killedAt
  await Promise.all([first.close(), second.close()])
  leader.folder.remove()
  return { ms, peakMiB }
}

async function startWorker(node: Node): Promise<{ firstJob(): Promise<number>; close(): Promise<void> }> {
  let firstJobAt: number | undefined
  const agent = await node.agent('worker', {
    async receive() {
      firstJobAt ??= performance.now()
      await delay(JOB_MS)
    }
  })
  return { firstJob: () => poll('a dispatch', async () => firstJobAt), close: () => agent.close() }
}

/** Times an empty node from its start until it has taken the dead voter's place, for which it needs all the data. */
async function replaceVoter(
  plane: ControlPlane,
  submit: () => Promise<unknown>
): Promise<{ seconds: number; writes: number; slowestMs: number }> {
  const voter = new Voter()
  await voter.calls.load()
  let isDone = false
  let writes = 0
  let slowestMs = 0
  const write = async (): Promise<void> => {
    for (; !isDone; writes++) {
      const startedAt = performance.now()
      await submit()
      slowestMs = Math.max(slowestMs, performance.now() - startedAt)
      await delay(WRITER_PAUSE_MS)
    }
  }
  const hasReplaced = async (): Promise<boolean> => {
    const voters = await voter.calls.voters(JOBS_GROUP)
    return voters.length === plane.pids.length && voters.includes(voter.peer)
  }
  const catchUp = async (): Promise<number> => {
    const watch = new Stopwatch()
    await plane.add(voter)
    await poll('the new voter', hasReplaced, { interval: 20, timeout: CATCH_UP_TIMEOUT_MS })
    return watch.seconds
  }
  const [seconds] = await Promise.all([
    catchUp().finally(() => {
      isDone = true
    }),
    ...Array.from({ length: WRITERS }, write)
  ])
  return { seconds, writes, slowestMs }
}

/** Times a search by id prefix. With so few matches, its first page is complete only after the last job. */
async function search(node: Node, idPrefix: string, expected: readonly string[]): Promise<number> {
  const startedAt = performance.now()
  const found = await Array.fromAsync(node.jobs.list({ idPrefix }), ({ id }) => id)
  if (found.join() === expected.join()) return performance.now() - startedAt
  throw new Error(`The search for "${idPrefix}" found [${found}] instead of [${expected}].`)
}

async function countOf(node: Node, name: string): Promise<{ unfinished: number; succeeded: number }> {
  const counts = (await node.jobs.counts()).find(({ agent }) => agent === name)
  if (counts === undefined) throw new Error(`The control plane has no jobs of "${name}".`)
  return { unfinished: counts.scheduled + counts.waiting + counts.running, succeeded: counts.succeeded }
}
