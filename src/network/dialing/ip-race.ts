/** Happy Eyeballs (RFC 8305) for the IP addresses of one name. They may belong to different nodes. */

import type { Connection, Transport, Upgrader } from '@libp2p/interface'
import { withMember } from '../with-member.ts'

const STEP_MS = 250
/** The attempts that one step starts, and those in flight. */
const MAX_ATTEMPTS = { step: 4, total: 32 }
/** The steps for which a handshake holds back other attempts. They include admission. */
const HANDSHAKE_STEPS = 16

type DialOptions = Parameters<Transport['dial']>[1]
type Dial = (options: DialOptions) => Promise<Connection>

/**
 * Resolves with the first connection, or rejects with an `AggregateError`. One handshake runs at a time: an address that
 * responds meanwhile is dialled again if that handshake fails.
 */
export function raceIps(dials: readonly Dial[], options: DialOptions): Promise<Connection> {
  const { promise, resolve, reject } = Promise.withResolvers<Connection>()
  const waiting = [...dials]
  const attempts = new Set<AbortController>()
  const errors: unknown[] = []
  let leader: { attempt: AbortController; steps: number } | undefined

  const start = (count: number): void => {
    if (options.signal.aborted) waiting.length = 0
    const room = leader === undefined ? Math.min(count, MAX_ATTEMPTS.total - attempts.size) : 0
    for (const dial of waiting.splice(0, room)) void run(dial, new AbortController())
    if (attempts.size === 0) reject(new AggregateError(errors, 'no address of the name answered'))
  }

  const run = async (dial: Dial, attempt: AbortController): Promise<void> => {
    const signal = AbortSignal.any([options.signal, attempt.signal])
    const responded = (): void => {
      if (!attempts.has(attempt) || signal.aborted) return
      leader ??= { attempt, steps: 0 }
      if (leader.attempt === attempt) return
      waiting.unshift(dial)
      attempt.abort()
    }
    attempts.add(attempt)
    try {
      resolve(await dial({ ...options, signal, upgrader: onResponse(options.upgrader, signal, responded) }))
      waiting.length = 0
      for (const other of attempts) if (other !== attempt) other.abort()
    } catch (error) {
      if (!attempt.signal.aborted) errors.push(error)
    }
    attempts.delete(attempt)
    if (leader?.attempt === attempt) leader = undefined
    start(1)
  }

  const timer = setInterval(() => {
    if (leader !== undefined && ++leader.steps > HANDSHAKE_STEPS) leader = undefined
    start(MAX_ATTEMPTS.step)
  }, STEP_MS).unref()
  start(1)
  return promise.finally(() => clearInterval(timer))
}

function onResponse(upgrader: Upgrader, signal: AbortSignal, responded: () => void): Upgrader {
  return withMember(upgrader, 'upgradeOutbound', async (wire, init) => {
    if ('skipEncryption' in init && init.skipEncryption) responded()
    else wire.addEventListener('message', () => queueMicrotask(responded), { once: true })
    signal.throwIfAborted()
    return upgrader.upgradeOutbound(wire, init)
  })
}
