/** Finds the proofs of peers that this node knows only through others. */

import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Clock, Host, RandomSource } from '../../base/ports.ts'
import type { ProofExchange } from './exchange.ts'

/** Connected peers that one search asks. */
const FANOUT = 3
/** The pause after a search doubles between these bounds while searches for the peer keep failing. */
const MIN_PAUSE_MS = 1_000
const MAX_PAUSE_MS = 30_000
const DIAL_TIMEOUT_MS = 5_000
/** A member can name any number of made-up peers, so the searches and their dials are bounded. */
const MAX_SEARCHES = MAX_TRACKED_PEERS
const MAX_DIALS = 16

export interface ProofFinderComponents {
  readonly host: Pick<Host, 'dial' | 'isConnected'>
  readonly clock: Clock
  readonly rng: RandomSource
  readonly exchange: Pick<ProofExchange, 'ask'>
  /** The connected peers that check certificates, and so hold proofs. */
  sources(): string[]
}

export interface Search {
  /** The peer that mentioned the wanted one. If it answers, nobody else is asked. */
  readonly via?: string | undefined
  /** Whether to connect to the wanted peer as the last resort. It then shows its proof itself. */
  readonly mayDial: boolean
  isFound(): boolean
}

export class ProofFinder {
  readonly #components: ProofFinderComponents
  readonly #searches = new Map<string, Promise<void>>()
  readonly #failures = new BoundedMap<string, { pause: number; until: number }>(MAX_SEARCHES)
  /** The calls of `findThrough` by source and peer: the running search, or when another may start. */
  readonly #directed = new BoundedMap<string, Promise<void> | number>(MAX_SEARCHES)
  #dials = 0

  constructor(components: ProofFinderComponents) {
    this.#components = components
  }

  /** Whether the last search for the peer found nothing. */
  hasFailed(peer: string): boolean {
    return this.#failures.has(peer)
  }

  /** Ends all pauses, for example because the trusted authorities have changed. */
  reset(): void {
    this.#failures.clear()
  }

  /** Joins a running search for the peer. Resolves at once during the pause after a failure, and never rejects. */
  find(peer: string, search: Search): Promise<void> {
    const { clock } = this.#components
    const running = this.#searches.get(peer)
    if (running !== undefined) return running
    const failure = this.#failures.get(peer)
    if ((failure?.until ?? 0) > clock.monotonic() || this.#searches.size >= MAX_SEARCHES) return Promise.resolve()
    const searching = this.#search(peer, search).then(() => {
      this.#searches.delete(peer)
      const pause = Math.min(MAX_PAUSE_MS, failure === undefined ? MIN_PAUSE_MS : 2 * failure.pause)
      if (search.isFound()) this.#failures.delete(peer)
      else this.#failures.touch(peer, { pause, until: clock.monotonic() + pause })
    })
    this.#searches.set(peer, searching)
    return searching
  }

  /**
   * Asks `via` even if other searches have failed, because it may be the only node that met the peer. Returns undefined
   * during the pause after an attempt.
   */
  findThrough(peer: string, via: string, isFound: () => boolean): Promise<void> | undefined {
    const { clock, exchange, sources } = this.#components
    const key = `${via} ${peer}`
    const earlier = this.#directed.get(key) ?? 0
    if (typeof earlier !== 'number') return earlier
    if (earlier > clock.monotonic()) return undefined
    const searching = Promise.resolve(sources().includes(via) && exchange.ask(via, peer)).then(async () => {
      if (!isFound()) await this.find(peer, { mayDial: false, isFound })
      this.#directed.touch(key, clock.monotonic() + MAX_PAUSE_MS)
    })
    this.#directed.touch(key, searching)
    return searching
  }

  async #search(peer: string, { via, mayDial, isFound }: Search): Promise<void> {
    const { host, rng, exchange, sources } = this.#components
    if (host.isConnected(peer)) return void (await exchange.ask(peer, peer))
    if (via !== undefined && sources().includes(via) && (await exchange.ask(via, peer))) return
    const others = sources()
    for (let i = 0; i < FANOUT && others.length > 0 && !isFound(); i++) {
      await exchange.ask(others.splice(Math.floor(rng.random() * others.length), 1)[0]!, peer)
    }
    if (mayDial && !isFound() && this.#dials < MAX_DIALS) await this.#dial(peer)
  }

  async #dial(peer: string): Promise<void> {
    const { host, clock } = this.#components
    const abort = new AbortController()
    const timer = clock.after(DIAL_TIMEOUT_MS, () => abort.abort())
    this.#dials++
    await host.dial(peer, { signal: abort.signal }).catch(() => {})
    this.#dials--
    timer.cancel()
  }
}
