/** Keeps a key's next job from starting while an aborted step of an earlier job still executes. */

import { MAX_ITEMS } from '../../../protocols/replicated-jobs/constants.ts'
import { backoff } from '../../base/core/retry.ts'
import { sleep } from '../../base/deadline.ts'
import type { Term } from './term.ts'

/** Most aborted steps end at once, so the first polls are quick. */
const POLL = { firstMs: 5, maxMs: 100 }

interface Hold extends PromiseWithResolvers<void> {
  readonly agent: string
  /** The job whose step it is. Its own retries and its undo are not held. */
  sequence: number
  /** The poll during which the hold was last renewed. Only the answer to a later one ends it. */
  poll: number
}

/** A hold lasts until its worker says that the key is free, or has not answered for a lease. */
export class SettlingKeys {
  readonly #term: Term
  /** By worker, and by the key's fingerprint. */
  readonly #workers = new Map<string, { readonly holds: Map<number, Hold>; poll: number }>()
  #stopped = false

  constructor(term: Term) {
    this.#term = term
  }

  /** The worker may be executing a step of the job. */
  hold(row: number, peer: string): void {
    const { table } = this.#term.state
    const [key, sequence] = [table.rows.key[row], table.rows.sequence[row]!]
    if (!key) return
    const known = this.#workers.get(peer)
    const worker = known ?? { holds: new Map<number, Hold>(), poll: 0 }
    const hold = worker.holds.get(key) ?? { ...Promise.withResolvers<void>(), agent: table.flowOf(row).agent }
    worker.holds.set(key, Object.assign(hold, { sequence, poll: worker.poll }))
    this.#workers.set(peer, worker)
    if (known === undefined) void this.#poll(peer)
  }

  /** The end of a hold on the job, if there is one. */
  holdOf(row: number): Promise<void> | undefined {
    if (this.#workers.size === 0) return undefined
    const { key, sequence } = this.#term.state.table.rows
    for (const { holds } of this.#workers.values()) {
      const hold = holds.get(key[row]!)
      if (hold !== undefined && hold.sequence !== sequence[row]) return hold.promise
    }
    return undefined
  }

  /** They must stay on the roster, so that the next leader would wait for their reports. */
  *workers(): Iterable<[agent: string, peer: string]> {
    for (const [peer, { holds }] of this.#workers) for (const { agent } of holds.values()) yield [agent, peer]
  }

  async #poll(peer: string): Promise<void> {
    const { clock, channel, sending, leadershipIndex: epoch } = this.#term
    const lease = sending.limits.deliveryTimeout
    const worker = this.#workers.get(peer)!
    const { holds } = worker
    await new Promise<void>((resolve) => clock.endOfIteration(resolve))
    for (let endsAt = clock.monotonic() + lease; clock.monotonic() < endsAt && !this.#stopped; ) {
      const keys = holds.keys().take(MAX_ITEMS).toArray()
      worker.poll++
      try {
        const reply = await channel.call(peer, { op: 'settling', epoch, keys }, undefined, endsAt - clock.monotonic())
        const busy = new Set(reply as number[])
        endsAt = clock.monotonic() + lease
        for (const key of keys) {
          const hold = holds.get(key)!
          holds.delete(key)
          if (busy.has(key) || hold.poll === worker.poll) holds.set(key, hold)
          else hold.resolve()
        }
      } catch {
        // The worker is asked again until its lease ends.
      }
      if (holds.size === 0) break
      await sleep(clock, backoff(POLL.firstMs, worker.poll - 1, POLL.maxMs))
    }
    this.#workers.delete(peer)
    for (const { resolve } of holds.values()) resolve()
  }

  stop(): void {
    this.#stopped = true
  }
}
