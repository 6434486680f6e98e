/** Looks up the hosts of an agent name and their addresses in the DHT, and caches the results. */

import { readHostRecord } from '../../protocols/directory/host-record.ts'
import { agentKey, hostKey } from '../../protocols/directory/keys.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Clock, Host, WaitOptions } from '../base/ports.ts'
import { ExpiringCache } from './cache.ts'
import { type DirectoryInit, type Location, MAX_LOCATIONS, type ProviderTable } from './types.ts'

/** Concurrent host-record fetches per lookup, so that one slow record does not delay the others. */
const MAX_CONCURRENT_FETCHES = 4
const CACHE_ENTRIES = 4_096
/** How long found hosts are cached, and how long an empty result is. The latter limits lookups for a wrong name. */
const POSITIVE_TTL_MS = 30_000
const NEGATIVE_TTL_MS = 2_000

export class ProviderLookup {
  readonly #host: Host
  readonly #routing: ProviderTable
  readonly #clock: Clock
  readonly #names = new ExpiringCache<readonly Location[]>(CACHE_ENTRIES)
  readonly #hosts = new ExpiringCache<Location>(CACHE_ENTRIES)

  constructor({ host, routing, clock }: DirectoryInit) {
    this.#host = host
    this.#routing = routing
    this.#clock = clock
  }

  async *find(name: string, options: WaitOptions): AsyncIterable<Location> {
    const known = this.#names.get(name, this.#clock.monotonic())
    if (known !== undefined) {
      yield* known
      return
    }
    const found: Location[] = []
    for await (const location of this.#search(name, options)) {
      found.push(location)
      yield location
      if (found.length === MAX_LOCATIONS) break
    }
    // Cache only searches that ran to the end. A partial result might contain just one dead host.
    this.#names.set(name, found, this.#clock.monotonic() + (found.length > 0 ? POSITIVE_TTL_MS : NEGATIVE_TTL_MS))
  }

  forget(name: string, peer: string): void {
    this.#names.delete(name)
    this.#hosts.delete(peer)
  }

  /** Yields each location as soon as its host record arrives. */
  async *#search(name: string, options: WaitOptions): AsyncIterable<Location> {
    const providers = this.#routing.findProviders(agentKey(name), options)[Symbol.asyncIterator]()
    const fetches = new Set<Promise<() => Location | undefined>>()
    const advance = () =>
      providers.next().then(
        ({ done, value }) =>
          () =>
            void take(done === true, value)
      )
    let next: Promise<() => undefined> | undefined = advance()
    const take = (done: boolean, peer: string): void => {
      next = done ? undefined : advance()
      if (done || peer === this.#host.peer) return
      const fetch = this.locate(peer, options).then((location) => () => {
        fetches.delete(fetch)
        return location
      })
      fetches.add(fetch)
    }
    try {
      while (next !== undefined || fetches.size > 0) {
        const mayAdvance = next !== undefined && fetches.size < MAX_CONCURRENT_FETCHES
        const settled = await Promise.race(mayAdvance ? [...fetches, next!] : fetches)
        const location = settled()
        if (location !== undefined) yield location
      }
    } finally {
      // The search ends at its next step, and its errors no longer matter.
      next?.catch(() => {})
      providers.return?.().catch(() => {})
    }
  }

  /** Returns undefined if the peer has no valid record, so that the lookup continues with other providers. */
  async locate(peer: string, options: WaitOptions): Promise<Location | undefined> {
    const known = this.#hosts.get(peer, this.#clock.monotonic())
    if (known !== undefined) return known
    try {
      const key = hostKey(peer)
      const blob = await this.#routing.get(key, options)
      if (blob === undefined) return undefined
      const now = this.#clock.now()
      const record = await readHostRecord(key, blob, now, (...signed) => this.#host.verify(...signed))
      if (this.#host.admits !== undefined) {
        // The peer may have to be dialled for its certificate.
        this.#host.learn(peer, record.addresses)
        if (!(await this.#host.admits(peer))) return undefined
      }
      const location = { peer, addresses: record.addresses }
      const cacheTtl = Math.min(POSITIVE_TTL_MS, record.expires - now)
      this.#hosts.set(peer, location, this.#clock.monotonic() + cacheTtl)
      return location
    } catch (error) {
      if (error instanceof MeshError) return undefined
      throw error
    }
  }
}
