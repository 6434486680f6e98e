/** The replicated record of a lock's holder or waiter. */

import type { LruNode } from './lru-list.ts'
import { integerOf, listOf, malformed, textOf } from './validation.ts'

/** One day. Ownership that must outlive its holder for longer belongs in a key. */
const MAX_TTL_MS = 86_400_000

/** `used` is the index of the last renewal. */
export class Lease implements LruNode<Lease> {
  readonly lock: string
  readonly waiter: string
  /** How long it lasts without a renewal, in ms. */
  ttl: number
  /** The index at which it began to wait or, for a holder, was granted. The latter is the fencing token. */
  since: number
  holds: boolean
  /** The number of renewals after index `since`. */
  renewals = 0
  used = 0
  older: Lease | undefined
  newer: Lease | undefined

  constructor(lock: string, waiter: string, ttl: unknown, since: number, holds: boolean) {
    this.lock = lock
    this.waiter = waiter
    this.ttl = ttlOf(ttl)
    this.since = since
    this.holds = holds
  }

  /** The command that the leader proposes when the TTL runs out. A renewal in between makes it a no-op. */
  get expiry(): unknown {
    const { lock, waiter, since, renewals } = this
    return this.holds ? { expire: lock, token: since, renewals } : { forget: lock, waiter, since, renewals }
  }

  toData(): unknown[] {
    return [this.lock, this.waiter, this.ttl, this.since, this.holds, this.renewals, this.used]
  }

  static fromData(data: unknown): Lease {
    const [lock, waiter, ttl, since, holds, renewals, used] = listOf(data, 'a lease')
    const name = textOf(lock, 'a lock')
    const lease = new Lease(name, textOf(waiter, 'a waiter'), ttl, integerOf(since, 'a lease', 1), holds === true)
    lease.renewals = integerOf(renewals, 'the renewals')
    lease.used = integerOf(used, "the lease's last-used index", 1)
    return lease
  }
}

export function ttlOf(ttl: unknown): number {
  const ms = integerOf(ttl, 'the ttl', 1)
  if (ms > MAX_TTL_MS) throw malformed(`the ttl exceeds ${MAX_TTL_MS} ms`)
  return ms
}
