/** Decides which replicas a newly opened map has to merge. */

/**
 * The value of a holder's membership entry.
 *
 * - `opening`: the map is open, and has at most the writes made since then.
 * - `ready`: the map is open and has the contents.
 * - `stored`: the map is on disk, and is closed or not ready yet. The node loads it when asked.
 * - `leaving`: the replica is about to end. It can be fetched, but confirms nothing.
 */
export type ReplicaState = 'opening' | 'ready' | 'stored' | 'leaving'

export interface Holder {
  readonly peer: string
  readonly state: ReplicaState
  /** False for a suspect member, and for a peer that is out of the view but may reconnect. */
  readonly isAlive: boolean
}

type NextStep =
  | { kind: 'fetch'; of: string }
  /** A transfer is in progress, or a required holder is absent. */
  | { kind: 'wait' }
  | { kind: 'ready' }
  /** No known holder is ready, and the others are merged. */
  | { kind: 'no-source' }

const READY_SOURCES = 3
const STORED_SOURCES = 8
const OPENING_SOURCES = 8

/**
 * If any holder is ready, the whole state of a ready replica is required. A few other live ones get one attempt each,
 * because the first may have just returned from a partition or may lack a write that another has confirmed. So do a
 * few live stored ones. They take no part in anti-entropy, and may have writes that no ready replica has.
 *
 * If no holder is ready, every stored or leaving replica is required, which covers a cold start. So are a few opening
 * ones. Their writes are concurrent with this opening, and merging all would take quadratic work in a large mesh.
 *
 * In either case, every holder that is known to store a change which those lack is required too, even if it is absent.
 */
export class MapSources {
  readonly #asked = new Set<string>()
  readonly #merged = new Set<string>()
  /** Holders that were live and stored during this opening. One that becomes ready has yet to pass its writes on. */
  readonly #stored = new Set<string>()
  /** The holders that were asked because they were ahead, and those that were ahead and absent at the previous step. */
  readonly #askedAhead = new Set<string>()
  #absent: readonly string[] = []
  #hasReadyCopy = false
  /** The attempts at further ready holders, and all attempts before the first ready copy. */
  #extras = 0
  #attempts = 0

  /** Records that the whole state of a peer is merged. Returns false if that changes nothing. */
  merged(peer: string, isReady: boolean): boolean {
    const isNew = !this.#merged.has(peer) || (isReady && !this.#hasReadyCopy)
    this.#merged.add(peer)
    this.#hasReadyCopy ||= isReady
    return isNew
  }

  /** `arriving` is the holder whose answer is outstanding, and `ahead` has the nodes that store changes which the replica lacks. */
  next(holders: readonly Holder[], arriving: string | undefined, ahead: readonly string[] = []): NextStep {
    const live = holders.filter(({ peer, isAlive }) => isAlive && ahead.includes(peer))
    const absent = ahead.filter((peer) => !live.some((holder) => holder.peer === peer))
    // The record of an absent node ends when a live holder has its changes, which an earlier answer may have lacked.
    if (this.#absent.some((peer) => !absent.includes(peer))) this.#askedAhead.clear()
    this.#absent = absent
    const step = this.#next(holders, arriving)
    if (step.kind === 'fetch' || step.kind === 'wait') return step
    // One answer is enough, because a holder that keeps writing may always be ahead of its last one.
    const holder = live.find(({ peer }) => !this.#askedAhead.has(peer) || !this.#merged.has(peer))
    if (holder === undefined && absent.length === 0) return step
    if (holder === undefined || arriving !== undefined) return { kind: 'wait' }
    this.#askedAhead.add(holder.peer)
    this.#merged.delete(holder.peer)
    return this.#fetch(holder)
  }

  #next(holders: readonly Holder[], arriving: string | undefined): NextStep {
    for (const { peer, state, isAlive } of holders)
      if (isAlive && state === 'stored' && this.#stored.size < STORED_SOURCES) this.#stored.add(peer)
    if (this.#hasReadyCopy) return this.#extra(holders, arriving)
    const required = this.#required(holders)
    if (required.length === 0) return { kind: 'no-source' }
    if (arriving !== undefined) return { kind: 'wait' }
    const alive = required.filter(({ isAlive }) => isAlive)
    const candidates = alive.length > 0 ? alive : required
    return this.#fetch(candidates[this.#attempts++ % candidates.length]!)
  }

  #required(holders: readonly Holder[]): Holder[] {
    const hasReady = holders.some(({ state }) => state === 'ready')
    return holders.filter(({ peer, state }) => {
      if (state === 'ready') return true
      if (this.#merged.has(peer)) return false
      // A leaving replica may be ready too.
      return state === 'leaving' || (!hasReady && (state === 'stored' || this.#merged.size < OPENING_SOURCES))
    })
  }

  #extra(holders: readonly Holder[], arriving: string | undefined): NextStep {
    if (arriving !== undefined && this.#asked.has(arriving) && !this.#merged.has(arriving)) return { kind: 'wait' }
    const untried = holders.filter(({ peer, isAlive }) => isAlive && !this.#asked.has(peer) && !this.#merged.has(peer))
    const stored = untried.find(({ peer }) => this.#stored.has(peer))
    if (stored !== undefined) return this.#fetch(stored)
    const ready = untried.find(({ state }) => state === 'ready')
    return ready === undefined || ++this.#extras >= READY_SOURCES ? { kind: 'ready' } : this.#fetch(ready)
  }

  #fetch({ peer }: Holder): NextStep {
    this.#asked.add(peer)
    return { kind: 'fetch', of: peer }
  }
}
