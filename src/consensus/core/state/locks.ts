/** Replicated state machine for fair locks with fencing tokens. */

import { MeshError } from '../../../../protocols/errors.ts'
import { Lease, ttlOf } from './lease.ts'
import { LruList } from './lru-list.ts'
import { NamedTable } from './named-table.ts'
import type { ApplyContext, StateMachine } from './types.ts'
import { type Fields, fieldsOf, integerOf, listOf, malformed, textOf } from './validation.ts'

/** Per lock. */
const MAX_WAITERS = 1_024
/** Across all locks. */
const MAX_LEASES = 65_536

/** Exists only while it is held. */
interface Lock {
  holder: Lease
  /** In FIFO order, so `since` increases. */
  readonly waiting: Lease[]
}

/**
 * A token is the index of the granting entry, so tokens increase across all locks.
 *
 * - `{ acquire: name, waiter, ttl }` returns the token, or undefined while waiting. Repeating it renews the lease.
 *   `waiter` identifies one attempt, and `ttl` is in whole ms, up to a day.
 * - `{ renew: name, token }` and `{ release: name, token }` return whether the token held the lock. A release grants it
 *   to the next waiter.
 * - `{ leave: name, waiter }` removes a holder or waiter and returns whether it existed.
 * - `{ expire: name, token, renewals }` and `{ forget: name, waiter, since, renewals }` remove a holder or waiter
 *   unless it has renewed since.
 *
 * The machine has no clock. The leader queries `{ deadlines: index }` for the `[ttl, command]` of each lease renewed
 * after that index, and proposes the command when the TTL has passed on its own clock.
 *
 * `{ granted: name, waiter }` returns the token, and `{ holder: name }` returns `{ waiter, token, ttl }`. Both may
 * return undefined.
 */
export class Locks implements StateMachine {
  readonly #locks = new NamedTable<Lock>()
  readonly #leases = new LruList<Lease>()
  #count = 0

  apply(command: unknown, { index }: ApplyContext): number | boolean | undefined {
    const fields = fieldsOf(command)
    const { acquire, renew, release, leave, expire, forget } = fields
    if (typeof acquire === 'string') return this.#acquire(acquire, fields, index)
    if (typeof renew === 'string') return this.#renew(renew, integerOf(fields['token'], 'the token'), index)
    if (typeof release === 'string') return this.release(release, integerOf(fields['token'], 'the token'), index)
    if (typeof leave === 'string') return this.#end(this.#find(leave, textOf(fields['waiter'], 'the waiter')), index)
    if (typeof expire === 'string') return this.#expire(expire, fields, index)
    if (typeof forget === 'string') return this.#forget(forget, fields, index)
    throw malformed('unknown locks command')
  }

  holds(name: string, token: number): boolean {
    return this.#locks.get(name)?.holder.since === token
  }

  release(name: string, token: number, index: number): boolean {
    return this.holds(name, token) && this.#end(this.#locks.get(name)!.holder, index)
  }

  #acquire(name: string, fields: Fields, index: number): number | undefined {
    const waiter = textOf(fields['waiter'], 'the waiter')
    const known = this.#find(name, waiter)
    if (known === undefined) return this.#join(name, waiter, fields['ttl'], index)
    known.ttl = ttlOf(fields['ttl'])
    this.#renewed(known, index)
    return known.holds ? known.since : undefined
  }

  #join(name: string, waiter: string, ttl: unknown, index: number): number | undefined {
    const lock = this.#locks.get(name)
    const lease = new Lease(name, waiter, ttl, index, lock === undefined)
    if (this.#count >= MAX_LEASES)
      throw new MeshError('ERR_LIMIT', `The group has reached its limit of ${MAX_LEASES} lock holders and waiters.`)
    if (lock === undefined) this.#locks.set(name, { holder: lease, waiting: [] })
    else if (lock.waiting.length < MAX_WAITERS) lock.waiting.push(lease)
    else throw new MeshError('ERR_LIMIT', `The lock has reached its limit of ${MAX_WAITERS} waiters.`)
    this.#leases.add(lease, index)
    this.#count++
    return lease.holds ? index : undefined
  }

  #renew(name: string, token: number, index: number): boolean {
    if (!this.holds(name, token)) return false
    this.#renewed(this.#locks.get(name)!.holder, index)
    return true
  }

  #renewed(lease: Lease, index: number): void {
    lease.renewals++
    this.#leases.use(lease, index)
  }

  #expire(name: string, fields: Fields, index: number): boolean {
    const holder = this.#locks.get(name)?.holder
    return this.#isAsSeen(holder, fields['token'], fields['renewals']) && this.#end(holder, index)
  }

  #forget(name: string, fields: Fields, index: number): boolean {
    const lease = this.#find(name, textOf(fields['waiter'], 'the waiter'))
    // A waiter's expiry does not apply once it has become the holder.
    return this.#isAsSeen(lease, fields['since'], fields['renewals']) && !lease!.holds && this.#end(lease, index)
  }

  #isAsSeen(lease: Lease | undefined, since: unknown, renewals: unknown): boolean {
    const seen = [integerOf(since, 'the lease'), integerOf(renewals, 'the renewals')]
    return lease?.since === seen[0] && lease?.renewals === seen[1]
  }

  /** Removes a lease and, if it held the lock, grants that to the next waiter. */
  #end(lease: Lease | undefined, index: number): boolean {
    if (lease === undefined) return false
    this.#leases.delete(lease)
    this.#count--
    const lock = this.#locks.get(lease.lock)!
    if (!lease.holds) lock.waiting.splice(lock.waiting.indexOf(lease), 1)
    else if (lock.waiting.length === 0) this.#locks.delete(lease.lock)
    else this.#grant(lock, index)
    return true
  }

  #grant(lock: Lock, index: number): void {
    const next = lock.waiting.shift()!
    next.holds = true
    next.since = index
    next.renewals = 0
    this.#leases.use(next, index)
    lock.holder = next
  }

  #find(name: string, waiter: string): Lease | undefined {
    const lock = this.#locks.get(name)
    if (lock === undefined || lock.holder.waiter === waiter) return lock?.holder
    return lock.waiting.find((lease) => lease.waiter === waiter)
  }

  query(question: unknown): unknown {
    const fields = fieldsOf(question)
    const { granted, holder, deadlines } = fields
    if (typeof granted === 'string') {
      const lease = this.#find(granted, textOf(fields['waiter'], 'the waiter'))
      return lease?.holds ? lease.since : undefined
    }
    if (typeof holder === 'string') {
      const lease = this.#locks.get(holder)?.holder
      return lease && { waiter: lease.waiter, token: lease.since, ttl: lease.ttl }
    }
    if (deadlines === undefined) throw malformed('unknown locks query')
    return this.#deadlines(integerOf(deadlines, 'the index'))
  }

  #deadlines(after: number): unknown[] {
    const found: unknown[] = []
    for (let lease = this.#leases.newest; lease !== undefined && lease.used > after; lease = lease.older) {
      found.push([lease.ttl, lease.expiry])
    }
    return found
  }

  /** Lists the leases in renewal order. Wait queues are rebuilt from `since`. */
  snapshot(): unknown[] {
    return Array.from(this.#leases, (lease) => lease.toData())
  }

  restore(state: unknown): void {
    this.#locks.clear()
    this.#leases.clear()
    const leases = listOf(state, 'the leases').map(Lease.fromData)
    this.#count = leases.length
    for (const lease of leases) {
      this.#leases.add(lease, lease.used)
      if (!lease.holds) continue
      if (this.#locks.get(lease.lock) !== undefined) throw malformed('a lock with two holders')
      this.#locks.set(lease.lock, { holder: lease, waiting: [] })
    }
    for (const lease of leases.filter(({ holds }) => !holds).sort((a, b) => a.since - b.since)) {
      const lock = this.#locks.get(lease.lock)
      if (lock === undefined) throw malformed('a lock has a waiter but no holder')
      lock.waiting.push(lease)
    }
  }
}
