/** Client side of distributed locks: acquiring, renewing and releasing a lease. */

import { MeshError } from '../../protocols/errors.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { GroupClient } from './client/group-client.ts'
import type { Wait } from './options.ts'

interface Held {
  readonly client: GroupClient
  readonly clock: Clock
  /** The lock's name in the replicated state. */
  readonly name: string
  readonly token: number
  /** In ms. */
  readonly ttl: number
  /** When the granting request was first sent, in monotonic ms. The local TTL runs from this time. */
  readonly sentAt: number
  /** The group checks the token of each protected write, so the lease is renewed until the group refuses that. */
  readonly isFenced?: boolean | undefined
}

/**
 * A held lock, renewed every third of its TTL. It counts as lost one TTL after the last successful renewal was sent.
 * The replicas start their timers later, so no other node gets the lock before that.
 */
export class LockLease {
  readonly token: number
  readonly #held: Held
  readonly #lost = new AbortController()
  #until: number
  #ending: Timer
  #renewing: Timer
  #over = false

  constructor(held: Held) {
    this.#held = held
    const { token, clock, sentAt, ttl } = held
    this.token = token
    this.#until = sentAt + ttl
    this.#ending = clock.after(this.#until - clock.monotonic(), () => this.#expire())
    this.#renewing = clock.after(Math.max(0, sentAt + ttl / 3 - clock.monotonic()), () => this.#renew())
  }

  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** Checks the clock, because the timer may fire late. */
  get isHeld(): boolean {
    return !this.#over && this.#held.clock.monotonic() < this.#until
  }

  /** Rejects with `ERR_NO_QUORUM` or `ERR_ABORTED`, in which case the lock expires by itself. */
  async release(wait: Wait): Promise<void> {
    if (this.#over) return
    this.#end()
    const { client, name, token } = this.#held
    await client.propose('locks', { release: name, token }, wait)
  }

  /** Aborts `lost` ahead of a release that the holder did not request. */
  giveUp(reason: MeshError): void {
    if (this.isHeld) this.#lost.abort(reason)
  }

  /** Another node has the lock. The timer of a suspended process may not have fired yet. */
  superseded(): void {
    this.#lose('another node holds it')
  }

  /** Stops renewing, because another command has released the lock. */
  gone(): void {
    this.#end()
  }

  #renew(): void {
    const { client, clock, name, token, ttl } = this.#held
    this.#renewing = clock.after(ttl / 3, () => this.#renew())
    client.propose('locks', { renew: name, token }, { timeout: ttl }, 'renewal').then(
      ({ value, sentAt }) => {
        if (value === true) this.#renewed(sentAt)
        else this.#lose('this node no longer holds it')
      },
      // The next renewal retries, unless the TTL runs out first.
      () => {
        if (client.closed && !this.isHeld) this.#lose('the group is closed')
      }
    )
  }

  #renewed(sentAt: number): void {
    const { clock, ttl } = this.#held
    if (this.#over || sentAt + ttl <= this.#until) return
    this.#until = sentAt + ttl
    this.#ending.cancel()
    this.#ending = clock.after(this.#until - clock.monotonic(), () => this.#expire())
  }

  #expire(): void {
    if (!this.#held.isFenced) this.#lose(`it was not renewed within ${this.#held.ttl} ms`)
  }

  #lose(why: string): void {
    if (this.#over) return
    this.#end()
    const { name, token } = this.#held
    this.#lost.abort(new MeshError('ERR_LOCK_TIMEOUT', `The lock was lost: ${why}.`, { details: { name, token } }))
  }

  #end(): void {
    this.#over = true
    this.#ending.cancel()
    this.#renewing.cancel()
  }
}

interface AcquireRequest extends Pick<Held, 'isFenced'> {
  readonly client: GroupClient
  readonly clock: Clock
  readonly name: string
  /** Unique to this attempt. */
  readonly waiter: string
  readonly ttl: number
  readonly signal: AbortSignal | undefined
  /** In ms. May be Infinity. */
  readonly timeout: number
  /** Receives the withdrawal from the queue, for which a failed call does not wait. It never rejects. */
  onLeave?(left: Promise<unknown>): void
  /** Called each time that the group answers without granting the lock. */
  onQueued?(): void
}

/** Timeout for withdrawing from the queue. If that fails, the entry expires. */
const LEAVE_TIMEOUT_MS = 5_000

/**
 * Waits in the lock's FIFO queue, renewing its entry every third of the TTL. Leaves the queue and rejects with
 * `ERR_NO_QUORUM` on timeout, `ERR_ABORTED` or `ERR_STOPPED`.
 */
export async function acquire(acquiring: AcquireRequest): Promise<LockLease> {
  const { client, clock, name, waiter, ttl, signal, timeout } = acquiring
  const end = clock.monotonic() + timeout
  const left = (): number => Math.max(0, end - clock.monotonic())
  try {
    for (;;) {
      const lease = await request(acquiring, left())
      if (lease !== undefined) return lease
      acquiring.onQueued?.()
      // The response may have arrived just after the deadline.
      if (left() === 0) throw new MeshError('ERR_NO_QUORUM', `${name} was not granted in time`, { details: { name } })
      await client.granted(name, waiter, { signal, timeout: Math.min(left(), ttl / 3) })
    }
  } catch (error) {
    void leave(acquiring)
    throw error
  }
}

/** Like `acquire`, but resolves with undefined if the lock is held. `timeout` bounds each call to the group. */
export async function tryAcquire(acquiring: AcquireRequest): Promise<LockLease | undefined> {
  const { client, name, signal, timeout } = acquiring
  // Reading first keeps a caller that polls a held lock out of its queue and out of the log.
  if ((await client.read('locks', { holder: name }, 'strong', { signal, timeout })) !== undefined) return undefined
  const lease = await request(acquiring, timeout).catch((error: unknown) => {
    void leave(acquiring)
    throw error
  })
  if (lease === undefined) await leave(acquiring)
  return lease
}

/** Joins the queue or renews the entry, and returns the lease if it is granted. */
async function request(acquiring: AcquireRequest, timeout: number): Promise<LockLease | undefined> {
  const { client, clock, name, waiter, ttl, signal, isFenced } = acquiring
  const command = { acquire: name, waiter, ttl }
  const { value, sentAt } = await client.propose('locks', command, { signal, timeout }, 'unordered')
  if (typeof value !== 'number') return undefined
  // A grant that took a whole TTL may already have expired, so it does not count.
  if (clock.monotonic() >= sentAt + ttl) return undefined
  return new LockLease({ client, clock, name, token: value, ttl, sentAt, isFenced })
}

function leave({ client, name, waiter, onLeave }: AcquireRequest): Promise<unknown> {
  const left = client.propose('locks', { leave: name, waiter }, { timeout: LEAVE_TIMEOUT_MS }).catch(() => {})
  onLeave?.(left)
  return left
}

export const QUORUM_REMEDY =
  'The group may have no quorum: check its voters with `phoenix consensus`. If they are only slow, pass a longer `timeout`.'

/** Converts `ERR_NO_QUORUM` to `ERR_LOCK_TIMEOUT`. `isQueued` says that the caller was waiting behind another holder. */
export function toLockTimeout(error: unknown, name: string, isQueued = false): unknown {
  if (!(error instanceof MeshError) || error.code !== 'ERR_NO_QUORUM') return error
  const why = isQueued
    ? 'it has another holder. Try again, or pass a longer `timeout`.'
    : `the group did not answer. ${QUORUM_REMEDY}`
  return new MeshError('ERR_LOCK_TIMEOUT', `Lock "${name}" timed out because ${why}`, {
    cause: error,
    details: { name }
  })
}
