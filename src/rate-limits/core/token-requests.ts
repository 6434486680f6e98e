/** The owner's queue of token requests for a distributed rate limit. */

import type { Ask } from '../../../protocols/rate-limits/messages.ts'
import type { KeyedBuckets } from '../../base/core/flow/keyed-buckets.ts'

interface Waiting {
  from: string
  ask: Ask
  /** Expiry in monotonic ms. The requester repeats a request that it still needs. */
  until: number
}

export interface Granted {
  to: string
  ask: Ask
  tokens: number
  remaining: number
}

/**
 * Each key has a FIFO queue with one entry per node, so nodes are served in rotation. Grants cover whole requests, so
 * that leased tokens are usable. An entry whose first need exceeds `reach` keeps its position but is passed over.
 */
export class TokenRequests {
  readonly #buckets: KeyedBuckets
  /** Non-empty queues by key. */
  readonly #waiting = new Map<string, Waiting[]>()
  readonly #keysPerPeer: number
  readonly #keys = new Map<string, number>()
  /** The largest request that the buckets can cover. */
  reach = Number.POSITIVE_INFINITY

  constructor(buckets: KeyedBuckets, keysPerPeer: number) {
    this.#buckets = buckets
    this.#keysPerPeer = keysPerPeer
  }

  /** Returns the answer unless the request is queued. A request without `needs` cancels the node's previous one. */
  add(from: string, ask: Ask, until: number): Granted | undefined {
    const { key, needs, patient } = ask
    const former = this.#waiting.get(key)?.find((waiting) => waiting.from === from)
    if (former !== undefined && patient && needs.length > 0) {
      former.ask = ask
      former.until = until
      return undefined
    }
    if (former !== undefined) this.remove(from, key)
    if (needs.length === 0) return undefined
    const line = this.#waiting.get(key)
    const granted = this.#eligible(key).length === 0 ? this.#grant(from, ask, 1) : undefined
    if (granted !== undefined) return granted
    const keys = this.#keys.get(from) ?? 0
    if (!patient || keys >= this.#keysPerPeer) return { to: from, ask, tokens: 0, remaining: this.#remaining(key) }
    this.#keys.set(from, keys + 1)
    if (line === undefined) this.#waiting.set(key, [{ from, ask, until }])
    else line.push({ from, ask, until })
    return undefined
  }

  remove(from: string, key: string): void {
    const line = this.#waiting.get(key)
    const at = line?.findIndex((waiting) => waiting.from === from) ?? -1
    if (line !== undefined && at >= 0) this.#take(key, line, at)
  }

  /** Serves the key's queue until the tokens run out. */
  *serve(key: string, now: number): Iterable<Granted> {
    for (const { from, until } of [...(this.#waiting.get(key) ?? [])]) if (until <= now) this.remove(from, key)
    for (let line = this.#eligible(key); line.length > 0; line = this.#eligible(key)) {
      const { from, ask } = line[0]!
      const granted = this.#grant(from, ask, line.length)
      if (granted === undefined) return
      this.remove(from, key)
      yield granted
    }
  }

  #eligible(key: string): Waiting[] {
    return this.#waiting.get(key)?.filter(({ ask }) => ask.needs[0]! <= this.reach) ?? []
  }

  keys(): Iterable<string> {
    return this.#waiting.keys()
  }

  /** The time in ms until the first request can be served. Infinity if there is none or the share is too small. */
  wait(key: string): number {
    const [first] = this.#eligible(key)
    return first === undefined ? Number.POSITIVE_INFINITY : this.#buckets.wait(key, first.ask.needs[0]!)
  }

  #grant(to: string, ask: Ask, askers: number): Granted | undefined {
    const { key, needs, ahead } = ask
    let tokens = 0
    for (const need of needs) {
      if (!this.#buckets.take(key, need)) break
      tokens += need
    }
    if (tokens === 0) return undefined
    // Grant a prefetch only if no other node waits, and at most half of the remaining tokens.
    const spare = askers > 1 ? 0 : Math.min(ahead, Math.floor(this.#remaining(key) / 2))
    if (spare > 0 && this.#buckets.take(key, spare)) tokens += spare
    return { to, ask, tokens, remaining: this.#remaining(key) }
  }

  #remaining(key: string): number {
    return Math.floor(this.#buckets.level(key) + 1e-6)
  }

  #take(key: string, line: Waiting[], at: number): void {
    const [{ from }] = line.splice(at, 1) as [Waiting]
    const keys = this.#keys.get(from)! - 1
    if (keys === 0) this.#keys.delete(from)
    else this.#keys.set(from, keys)
    if (line.length === 0) this.#waiting.delete(key)
  }
}
