/** Times lock leases on every replica, and expires them on the leader. */

import { POLL } from '../../../protocols/consensus/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { PROGRESS_BYTES } from '../../../protocols/framing/constants.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import type { Clock } from '../../base/ports.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import { decodeCommand, encodeCommand, partOf } from '../core/state/command.ts'
import type { Replica } from '../replica/replica.ts'

/** A lease's TTL in ms and the command that expires it. */
type Deadline = readonly [ttl: number, expiry: object]

interface Renewal {
  readonly name: string
  readonly token: number
}

interface LeaseTimer extends Due {
  readonly lease: string
  readonly expiry: object
  readonly ttl: number
}

/** The minimum number of timers before released leases are pruned. */
const MIN_PRUNE_SIZE = 1_024
/** Delay before retrying a failed expiry proposal. */
const RETRY_MS = 1_000

/**
 * The replicated state has no clock, so each replica times a lease from when it applied the last renewal. That is after
 * the holder sent it, so a new leader can keep its timers. Only the leader's timers run.
 */
export class LeaseExpirer {
  readonly #replica: Replica
  readonly #clock: Clock
  /** Set while this replica leads. */
  #timerQueue: TimerQueue<LeaseTimer> | undefined
  readonly #leave: () => void
  readonly #unfollow: () => void
  /** The expiry of each lease. */
  readonly #timers = new Map<string, LeaseTimer>()
  /** The size at which released leases are pruned. */
  #pruneAt = MIN_PRUNE_SIZE
  /** Renewals up to this index have timers. */
  #known = 0

  constructor(replica: Replica, clock: Clock) {
    this.#replica = replica
    this.#clock = clock
    this.#leave = replica.onChange(() => this.#changed())
    this.#unfollow = replica.follow(replica.applied + 1, (followed) => {
      if ('snapshot' in followed || followed.applied.some(touchesLocks)) this.#refresh()
    })
    this.#refresh()
    this.#changed()
  }

  stop(): void {
    this.#leave()
    this.#unfollow()
    this.#stopTimers()
  }

  /** Returns the renewal in a command, if the log would make it wait for large entries. */
  delayedRenewal(command: Uint8Array): Renewal | undefined {
    if (this.#replica.pendingBytes < PROGRESS_BYTES || partOf(command) !== 'locks') return undefined
    try {
      const { acquire, renew: name, token } = Object(decodeCommand(command).body)
      return acquire === undefined && typeof name === 'string' && typeof token === 'number'
        ? { name, token }
        : undefined
    } catch {
      return undefined
    }
  }

  /**
   * Renews a lease without a log entry, as etcd does. Resolves with false if the log must decide.
   *
   * A quorum witnesses the extension after the request, so any later leader waits for a TTL from then. An
   * earlier leader's expiry is applied by then, and this leader has proposed none while the lease has a timer.
   */
  async extend({ name, token }: Renewal): Promise<boolean> {
    await this.#replica.reached(await this.#replica.extensionIndex(), { timeout: POLL })
    const holder = this.#replica.query('locks', { holder: name }) as { token: number; ttl: number } | undefined
    const timer = this.#timers.get(leaseOf({ expire: name, token }))
    if (timer === undefined || holder?.token !== token) return false
    this.#set({ ...timer, at: this.#clock.monotonic() + holder.ttl, slot: -1 })
    return true
  }

  #changed(): void {
    if (this.#replica.status().role !== 'leader') this.#stopTimers()
    else if (this.#timerQueue === undefined) {
      this.#prune()
      this.#timerQueue = new TimerQueue(this.#clock, (timer) => void this.#end(timer))
      for (const timer of this.#timers.values()) this.#timerQueue.add(timer)
    }
  }

  #stopTimers(): void {
    for (const timer of this.#timers.values()) this.#timerQueue?.remove(timer)
    this.#timerQueue?.stop()
    this.#timerQueue = undefined
  }

  #refresh(): void {
    const now = this.#clock.monotonic()
    const { applied } = this.#replica
    const deadlines = this.#replica.query('locks', { deadlines: this.#known }) as readonly Deadline[]
    this.#known = applied
    for (const [ttl, expiry] of deadlines) this.#set({ lease: leaseOf(expiry), expiry, ttl, at: now + ttl, slot: -1 })
    if (this.#timers.size > this.#pruneAt) this.#prune()
  }

  /** Removes the timers of released leases, which would otherwise accumulate until their TTL. */
  #prune(): void {
    const deadlines = this.#replica.query('locks', { deadlines: 0 }) as readonly Deadline[]
    const current = new Set(deadlines.map(([, expiry]) => leaseOf(expiry)))
    for (const [lease, timer] of this.#timers) {
      if (current.has(lease)) continue
      this.#timerQueue?.remove(timer)
      this.#timers.delete(lease)
    }
    this.#pruneAt = 2 * this.#timers.size + MIN_PRUNE_SIZE
  }

  #set(timer: LeaseTimer): void {
    const former = this.#timers.get(timer.lease)
    if (former !== undefined) this.#timerQueue?.remove(former)
    this.#timers.set(timer.lease, timer)
    this.#timerQueue?.add(timer)
  }

  /** Proposes the expiry. It has no effect if a renewal commits first. */
  async #end(timer: LeaseTimer): Promise<void> {
    const now = this.#clock.monotonic()
    const safeAt = this.#replica.extendedAt + timer.ttl
    if (safeAt > now) {
      // A late vote may still lower the bound.
      this.#set({ ...timer, at: Math.min(safeAt, now + RETRY_MS), slot: -1 })
      return
    }
    this.#timers.delete(timer.lease)
    if (!this.#isCurrent(timer.expiry)) return
    try {
      await this.#replica.propose(
        encodeCommand({ session: 0, number: 0, oldest: 0, part: 'locks', body: timer.expiry })
      )
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      if (!this.#timers.has(timer.lease)) this.#set({ ...timer, at: this.#clock.monotonic() + RETRY_MS, slot: -1 })
    }
  }

  /** Avoids a proposal for a lock that has been released. */
  #isCurrent(expiry: object): boolean {
    const { expire, token } = expiry as { expire?: string; token?: number }
    if (expire === undefined) return true
    const holder = this.#replica.query('locks', { holder: expire }) as { token: number } | undefined
    return holder?.token === token
  }
}

/** Delivery steps release locks too. */
function touchesLocks({ part }: { part: string }): boolean {
  return part === 'locks' || part === 'deliveries'
}

/** A lease ID that is stable across renewals. */
function leaseOf(expiry: object): string {
  return JSON.stringify({ ...expiry, renewals: undefined })
}
