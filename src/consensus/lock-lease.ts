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
 * The leader starts its timer later, so no other node gets the lock before that.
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
}

/** Timeout for withdrawing from the queue. If that fails, the entry expires. */
const LEAVE_TIMEOUT_MS = 5_000

/**
 * Waits in the lock's FIFO queue, renewing its entry every third of the TTL. Leaves the queue and rejects with
 * `ERR_NO_QUORUM` on timeout, `ERR_ABORTED` or `ERR_STOPPED`.
 */
export async function acquire(acquiring: AcquireRequest): Promise<LockLease> {
  const { client, clock, name, waiter, ttl, signal, timeout, isFenced } = acquiring
  const end = clock.monotonic() + timeout
  const left = (): number => Math.max(0, end - clock.monotonic())
  try {
    for (;;) {
      const { value, sentAt } = await client.propose(
        'locks',
        { acquire: name, waiter, ttl },
        { signal, timeout: left() },
        'unordered'
      )
      // A grant that took a whole TTL may already have expired, so it is requested again.
      if (typeof value === 'number' && clock.monotonic() < sentAt + ttl) {
        return new LockLease({ client, clock, name, token: value, ttl, sentAt, isFenced })
      }
      // The response may have arrived just after the deadline.
      if (left() === 0) throw new MeshError('ERR_NO_QUORUM', `${name} was not granted in time`, { details: { name } })
      await client.granted(name, waiter, { signal, timeout: Math.min(left(), ttl / 3) })
    }
  } catch (error) {
    client.propose('locks', { leave: name, waiter }, { timeout: LEAVE_TIMEOUT_MS }).catch(() => {})
    throw error
  }
}

/** Converts `ERR_NO_QUORUM` to `ERR_LOCK_TIMEOUT`. */
export function toLockTimeout(error: unknown, name: string): unknown {
  if (!(error instanceof MeshError) || error.code !== 'ERR_NO_QUORUM') return error
  return new MeshError(
    'ERR_LOCK_TIMEOUT',
    `Lock "${name}" timed out. Another holder has it, or the group has no quorum.`,
    { cause: error, details: { name } }
  )
}
