import type { LogReport } from '../../../protocols/monitoring/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'

const MAX_SOURCES = 32

/**
 * LRU cache of a node's latest warnings and errors. Similar events are merged, so that a failure storm costs one report
 * per interval. It also fills while nobody watches, because operators look only after something has failed.
 */
export class RecentLogs {
  readonly #sources = new BoundedMap<string, { latest: LogReport; total: number; unsent: number }>(MAX_SOURCES)

  add(entry: LogReport): void {
    const key = sourceOf(entry)
    const { total = 0, unsent = 0 } = this.#sources.get(key) ?? {}
    this.#sources.touch(key, { latest: entry, total: total + entry.count, unsent: unsent + entry.count })
  }

  /** The entries since the last call, oldest first. */
  takeUnsent(): LogReport[] {
    const entries: LogReport[] = []
    for (const source of this.#sources.values()) {
      if (source.unsent > 0) entries.push({ ...source.latest, count: source.unsent })
      source.unsent = 0
    }
    return entries
  }

  all(): LogReport[] {
    return Array.from(this.#sources.values(), ({ latest, total }) => ({ ...latest, count: total }))
  }
}

/** Equal for similar events. */
export function sourceOf({ peer, kind, agent, type, code, fields }: LogReport): string {
  return `${peer}\n${kind}\n${agent}\n${type}\n${code}\n${fields.pipeline}\n${fields.stage}`
}
