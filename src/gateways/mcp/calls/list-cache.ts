import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { withDeadline } from '../../../base/deadline.ts'
import { Interner } from '../../../base/interner.ts'
import type { Clock } from '../../../base/ports.ts'
import type { AgentDescription } from '../../../contracts/types.ts'
import { metadataOf, REVISION_METADATA } from '../conventions.ts'
import type { ContentList, HostedLists } from './hosted-lists.ts'

/** Not every server reports the changes of its lists. */
const TTL_MS = 60_000
const RETRY_MS = 5_000
const MAX_LISTS = 4_096
export const NO_KEYS: ReadonlySet<string> = new Set()
const keySets = new Interner<ReadonlySet<string>>()

interface CachedList {
  keys: ReadonlySet<string>
  revision?: unknown
  /** When this revision was first requested, in monotonic ms. */
  since: number
  expires: number
  loading?: Promise<void> | undefined
}

/** Stale-while-revalidate cache of the URIs, templates and prompt names that hosted servers list for one caller. */
export class ListCache {
  readonly #lists: Pick<HostedLists, 'keys'>
  readonly #clock: Pick<Clock, 'after' | 'monotonic'>
  readonly #cached = new BoundedMap<string, CachedList>(MAX_LISTS)

  constructor(lists: Pick<HostedLists, 'keys'>, clock: Pick<Clock, 'after' | 'monotonic'>) {
    this.#lists = lists
    this.#clock = clock
  }

  /** Waits for a new revision until `waitMs` after its first request, so a server that hangs costs that time once. */
  async keys(server: AgentDescription, method: ContentList, waitMs: number): Promise<ReadonlySet<string>> {
    const { name } = server
    const revision = metadataOf(server, method)?.[REVISION_METADATA]
    if (revision === undefined) return NO_KEYS
    const now = this.#clock.monotonic()
    const list = this.#cached.get(`${method} ${name}`) ?? { keys: NO_KEYS, since: now, expires: now }
    this.#cached.touch(`${method} ${name}`, list)
    if (list.loading === undefined && (list.revision !== revision || list.expires <= now)) {
      if (list.revision !== revision) Object.assign(list, { revision, since: now })
      list.loading = this.#load(list, name, method)
    }
    const timeout = Math.ceil(list.since + waitMs - now)
    if (list.loading && timeout > 0) await withDeadline(list.loading, this.#clock, { timeout }).catch(() => {})
    return list.keys
  }

  /** After a failure the previous keys remain. The host reports the failure. */
  async #load(list: CachedList, server: string, method: ContentList): Promise<void> {
    const keys = await this.#lists.keys(server, method).catch(() => {})
    if (keys) list.keys = keySets.intern(JSON.stringify(keys), () => new Set(keys))
    Object.assign(list, { loading: undefined, expires: this.#clock.monotonic() + (keys ? TTL_MS : RETRY_MS) })
  }
}
