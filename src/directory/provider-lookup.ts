/** Looks up the hosts of an agent name and their addresses in the DHT, and caches the results. */

import { readHostRecord } from '../../protocols/directory/host-record.ts'
import { agentKey, hostKey } from '../../protocols/directory/keys.ts'
import { MeshError } from '../../protocols/errors.ts'
import { abortable, aborted, atMost, handled, sleep } from '../base/deadline.ts'
import { Limiter } from '../base/limiter.ts'
import type { WaitOptions } from '../base/ports.ts'
import { type Backlogs, RETRY_MS } from './backlogs.ts'
import { ExpiringCache } from './cache.ts'
import type { DirectoryInit, FindOptions, Location } from './types.ts'

/** Providers that one lookup dials at a time. After a deployment, most of them have stopped. */
const MAX_CONCURRENT_DIALS = 16
/** How long a lookup is repeated while it does not know every backlog. */
const RETRY_FOR_MS = 10_000
const LIST_PATIENCE_MS = 1_000
const CACHE_ENTRIES = 4_096
/** How long found hosts are cached. An empty result is not, because it would hide an agent that starts just after it. */
const CACHE_MS = 30_000

/** A provider record outlives its host by up to an hour, so a provider counts only once it is connected. */
export class ProviderLookup {
  readonly #c: DirectoryInit
  readonly #backlogs: Backlogs
  readonly #names = new ExpiringCache<readonly string[]>(CACHE_ENTRIES)

  constructor(components: DirectoryInit, backlogs: Backlogs) {
    this.#c = components
    this.#backlogs = backlogs
  }

  async *find(name: string, { signal, unreachable }: FindOptions): AsyncIterable<string> {
    const { clock } = this.#c
    const known = this.#names.get(name, clock.monotonic())
    if (known !== undefined) return yield* known
    const found: string[] = []
    const ending = new AbortController()
    let changed = Promise.withResolvers<void>()
    const visit = (peer: string, isReached: boolean): void => {
      if (isReached) found.push(peer)
      else unreachable?.(peer)
      changed.resolve()
    }
    const search = this.#search(name, AbortSignal.any([ending.signal, signal ?? []].flat()), visit)
    const ended = (): void => {
      ending.abort()
      changed.resolve()
    }
    search.then(ended, ended)
    try {
      for (let next = 0; next < found.length || !ending.signal.aborted; ) {
        if (next < found.length) yield found[next++]!
        else await (changed = Promise.withResolvers()).promise
      }
    } finally {
      ending.abort()
    }
    await search
    if (found.length > 0) this.#names.set(name, found, clock.monotonic() + CACHE_MS)
  }

  forget(name: string): void {
    this.#names.delete(name)
  }

  async #search(name: string, signal: AbortSignal, visit: (peer: string, isReached: boolean) => void): Promise<void> {
    const { host, routing, clock } = this.#c
    const limiter = new Limiter(MAX_CONCURRENT_DIALS)
    const visits = new Map([[host.peer, Promise.resolve()]])
    const reach = async (peer: string): Promise<void> => visit(peer, await this.#reach(peer, signal))
    const add = (peer: string): void => {
      if (!visits.has(peer)) visits.set(peer, handled(limiter.run(() => reach(peer))))
    }
    const key = agentKey(name)
    const query = async (): Promise<void> => {
      for await (const peer of routing.findProviders(key, { signal })) add(peer)
    }
    let until: number | undefined
    try {
      for (;;) {
        const listing = abortable(this.#backlogs.refresh(), signal)
        // The list can wait for nodes that have failed, and the hosts that are in the DHT need not.
        if ((await atMost(listing, clock, LIST_PATIENCE_MS)) === undefined) await query()
        const asked = (await listing) ? this.#backlogs.search(name, add) : Promise.resolve(false)
        // This query starts after the list is known, so it finds the records of every host that is no longer listed.
        await query()
        if (await abortable(asked, signal)) break
        until ??= clock.monotonic() + RETRY_FOR_MS
        if (clock.monotonic() >= until) throw stillAnnouncing(name)
        await abortable(sleep(clock, RETRY_MS), signal)
      }
    } finally {
      await Promise.allSettled(visits.values())
    }
    await Promise.all(visits.values())
  }

  /** The addresses in a provider record are only a hint, so the signed ones are tried if those fail. */
  async #reach(peer: string, signal: AbortSignal): Promise<boolean> {
    const { host } = this.#c
    const dial = async (): Promise<boolean> => {
      if (!signal.aborted) await host.dial(peer, { signal, detour: true }).catch(() => {})
      if (signal.aborted) throw aborted(signal)
      return host.isConnected(peer)
    }
    if (!(await dial())) {
      const location = await this.locate(peer, { signal })
      if (location !== undefined) host.learn(peer, location.addresses)
      if (location === undefined || !(await dial())) return false
    }
    return (await host.admits?.(peer)) ?? true
  }

  /** Rejects if the query fails, because the host may well be running. */
  async locate(peer: string, options: WaitOptions): Promise<Location | undefined> {
    const { host, routing } = this.#c
    const key = hostKey(peer)
    const blob = await routing.get(key, options)
    if (blob === undefined) return undefined
    try {
      const { addresses } = await readHostRecord(key, blob, (...signed) => host.verify(...signed))
      return { peer, addresses }
    } catch (error) {
      if (error instanceof MeshError) return undefined
      throw error
    }
  }
}

function stillAnnouncing(name: string): MeshError {
  const message = `The lookup of ${JSON.stringify(name)} is incomplete, because hosts outside this node's view are still announcing their names or cannot be reached. Retry later, or raise limits.members.`
  return new MeshError('ERR_OVERLOADED', message)
}
