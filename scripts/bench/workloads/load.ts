/** The load generators that the mesh and its peers share, so that each does the same work around its calls. */
import type { Tally } from '../harness/tally.ts'
import type { Job, Sender } from '../harness/types.ts'
import { payloadOf } from './payloads.ts'

/** Runs `step` `count` times in `inFlight` concurrent loops. */
export async function repeat(count: number, inFlight: number, step: () => unknown): Promise<void> {
  let left = count
  const loop = async (): Promise<void> => {
    while (left-- > 0) {
      const pending = step()
      if (pending !== undefined) await pending
    }
  }
  await Promise.all(Array.from({ length: Math.min(count, inFlight) }, loop))
}

function countCopies({ copies = 1 }: Job, tally: Tally, sum: number): void {
  for (let i = 0; i < copies; i++) tally.counted(sum)
}

/** Sends messages without replies. `send` may return a promise to hold its loop back. */
export function oneWay(job: Job, tally: Tally, send: (value: unknown) => unknown): Sender['run'] {
  const payload = payloadOf(job)
  return (messages) =>
    repeat(messages, job.inFlight, () => {
      const value = payload.make()
      countCopies(job, tally, payload.sum(value))
      return send(value)
    })
}

/** Makes calls that are answered with their own data, and checks and times each answer. */
export function echoes(job: Job, tally: Tally, call: (value: unknown) => Promise<unknown>): Sender['run'] {
  const payload = payloadOf(job)
  return (messages, latency) =>
    repeat(messages, job.inFlight, async () => {
      const value = payload.make()
      const sum = payload.sum(value)
      const at = performance.now()
      const reply = await call(value)
      latency((performance.now() - at) * 1_000)
      if (payload.sum(reply) !== sum) throw new Error('A reply differs from its request.')
      countCopies(job, tally, sum)
    })
}

/** A peer's form of a pipeline: the caller passes each reply to the next stage. Other jobs have one stage. */
export function staged({ copies = 1 }: Job, call: (value: unknown) => Promise<unknown>): typeof call {
  if (copies === 1) return call
  return async (item) => {
    let value = item
    for (let stage = 0; stage < copies; stage++) value = await call(value)
    return value
  }
}

export const hasReplies = ({ pattern }: Job): boolean => pattern === 'requests' || pattern === 'pipeline'

/** Returns the receiving side of either generator: a function that counts a value and returns it. */
export function counter(job: Job, tally: Tally): <T>(value: T) => T {
  const payload = payloadOf(job)
  return (value) => {
    const age = payload.age?.(value)
    if (age !== undefined) tally.latency.record(age)
    tally.counted(payload.sum(value))
    return value
  }
}
