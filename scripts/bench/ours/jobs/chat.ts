/** Measures how soon a turn of a conversation starts, from `notify()` until the model is asked. Each conversation is one job. */

import { setTimeout as delay } from 'node:timers/promises'
import { JOBS_GROUP } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Agent, Node } from '../../../../src/index.ts'
import { median } from '../../harness/compare.ts'
import { peakMiBOf } from '../../harness/other-process.ts'
import { Forked } from '../../harness/process.ts'
import { isProfiling, profileName } from '../../harness/profile.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { ControlPlane, joinAsClient } from '../control-plane/control-plane.ts'
import type { Asked, Chat, ChatCalls } from './chat-worker.ts'
import { untilParked } from './parked.ts'

const ENTRY = new URL('./chat-worker.ts', import.meta.url)
const OPTIONS = { durable: 'replicated', timeout: 60_000 } as const
const INSTRUCTIONS = 'You answer questions about orders.'
const EDITED_INSTRUCTIONS = 'You answer questions about orders and refunds. Be brief.'
const EARLY_TURN = 10
/** The window has as many messages as the whole history of the early turn. */
const CHATS: Record<string, Chat> = { history: {}, window: { window: 2 * EARLY_TURN - 1 } }
/** The pause before each timed call, in which earlier writes finish. */
const PAUSE_MS = 50
/** The pause in which a new process finishes the work of its start. */
const SETTLE_MS = 500

/** Figures by their units. */
type Figures = Record<string, number>
type Probe = [name: string, time: (round: number) => Promise<Figures>]

class Worker extends Forked<ChatCalls> implements Disposable {
  constructor() {
    super(ENTRY)
  }

  [Symbol.dispose](): void {
    this.end()
  }
}

class Conversation {
  readonly id: string
  /** The number of messages that were sent. */
  turn = 0
  readonly #node: Node

  private constructor(node: Node, id: string) {
    this.#node = node
    this.id = id
  }

  /** Submits the job, and takes all turns before `turn`. */
  static async before(turn: number, chat: Chat, node: Node, producer: Agent, worker: Worker): Promise<Conversation> {
    const conversation = new Conversation(node, (await producer.send('worker', chat, OPTIONS)).id)
    while (conversation.turn < turn - 1) await conversation.timeTurn(worker)
    return conversation
  }

  async notify(): Promise<void> {
    const text = `Question ${++this.turn}: where is my order, and when will the rest of it arrive?`
    await this.#node.jobs.notify('worker', this.id, 'message', text)
  }

  /** Throws unless the worker has run the handler once, and has made `calls` calls of the model. */
  async answered(worker: Worker, calls: number): Promise<Asked> {
    const asked = await worker.calls.answered(this.id, this.turn)
    if (asked.runs === 1 && asked.calls === calls) return asked
    throw new Error(`Turn ${this.turn} took ${asked.runs} runs and ${asked.calls} model calls, not 1 and ${calls}.`)
  }

  /** Returns the time and the worker's CPU time until the model was asked. The worker must have taken all earlier turns. */
  async timeTurn(worker: Worker): Promise<Figures> {
    const cpuBefore = await worker.calls.cpuMs()
    const calledAt = process.hrtime.bigint()
    await this.notify()
    const { at, cpuMs } = await this.answered(worker, this.turn)
    return { ms: Number(at - calledAt) / 1e6, 'ms of CPU': cpuMs - cpuBefore }
  }
}

/**
 * Times `messages` turns of a long job from turn `size` on, and the early turn of as many short jobs. All are parked on
 * one worker, so both sides run the same compiled code. The figures' names start with "late" or "early".
 */
export const liveChat: Solo = async (job) => {
  const { size, messages } = job
  using worker = new Worker()
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('producer', plane.addresses)
  await worker.calls.join(plane.addresses)
  await worker.calls.serve(INSTRUCTIONS)
  const producer = await node.agent('producer')

  const sides = await Promise.all(
    Object.entries(CHATS).map(async ([name, chat]) => {
      const before = (turn: number) => Conversation.before(turn, chat, node, producer, worker)
      const early = Array.from({ length: messages }, () => before(Math.min(EARLY_TURN, size)))
      const [long, ...short] = await Promise.all([before(size), ...early])
      return { name, long, short }
    })
  )
  const probes = sides.flatMap(({ name, long, short }): Probe[] => [
    [`late ${name}`, () => long.timeTurn(worker)],
    [`early ${name}`, (round) => short[round]!.timeTurn(worker)]
  ])
  const { long, short } = sides[0]!
  probes.push(['late SDK', async () => ({ ms: await worker.calls.timePlainSdk(long.id) })])
  // From the second round on, the first short job has had its early turn.
  probes.push(['early SDK', async () => ({ ms: await worker.calls.timePlainSdk(short[0]!.id) })])

  if (isProfiling())
    await Promise.all([worker.calls.startProfile(`${profileName(job)}-worker`), plane.startProfiles(profileName(job))])
  const watch = new Stopwatch([worker.pid, ...plane.pids])
  const samples: Record<string, number[]> = {}
  for (let round = 0; round < messages; round++) {
    await untilParked(node, sides.length * (1 + messages))
    for (const [name, time] of probes) {
      await delay(PAUSE_MS)
      for (const [unit, value] of Object.entries(await time(round))) (samples[`${name} ${unit}`] ??= []).push(value)
    }
    // The first call after the wait finds the processes idle, so each probe takes that place equally often.
    probes.push(probes.shift()!)
  }
  const { seconds, cpuSeconds } = watch
  await worker.calls.saveProfile()
  const extra = Object.fromEntries(Object.entries(samples).map(([name, values]) => [name, median(values)]))
  return { messages, seconds, cpuSeconds, peakMiB: peakMiBOf(worker.pid), extra }
}

/** Gives turn `size` to a new worker process, and the next turn to another one whose instructions are edited. */
export const replayedChat: Solo = async (job) => {
  await using plane = await ControlPlane.start(JOBS_GROUP)
  await using node = await joinAsClient('producer', plane.addresses)
  const producer = await node.agent('producer')

  async function withWorker<T>(work: (worker: Worker) => Promise<T>): Promise<T> {
    using worker = new Worker()
    await worker.calls.join(plane.addresses)
    const result = await work(worker)
    await untilParked(node, 1)
    await worker.calls.leave()
    return result
  }
  const conversation = await withWorker(async (worker) => {
    await worker.calls.serve(INSTRUCTIONS)
    return Conversation.before(job.size, {}, node, producer, worker)
  })

  // A job whose worker has just left is replayed as soon as another one serves it. The message therefore comes first,
  // so that the replay cannot precede the measurement.
  const cpuMsWith = (name: string, instructions: string): Promise<number> =>
    withWorker(async (worker) => {
      await delay(SETTLE_MS)
      await conversation.notify()
      if (isProfiling()) await worker.calls.startProfile(`${profileName(job)}-${job.size}-${name}`)
      const cpuBefore = await worker.calls.cpuMs()
      await worker.calls.serve(instructions)
      const { cpuMs } = await conversation.answered(worker, 1)
      await worker.calls.saveProfile()
      return cpuMs - cpuBefore
    })
  const watch = new Stopwatch(plane.pids)
  const extra = {
    'unchanged ms of CPU': await cpuMsWith('unchanged', INSTRUCTIONS),
    'edited ms of CPU': await cpuMsWith('edited', EDITED_INSTRUCTIONS)
  }
  return { messages: 2, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0, extra }
}
