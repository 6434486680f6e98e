/** Counts the changes of a hosted server's resources and prompts, also those that it does not announce. */

import { digestOf } from '../../../contracts/summaries.ts'
import type { ListMethod, ListName } from '../conventions.ts'
import { withDigits } from '../large-integers.ts'
import type { Upstream } from './upstream.ts'

const TIMEOUT_MS = 10_000
const METHODS: Partial<Record<ListName, ListMethod[]>> = {
  resources: ['resources/list', 'resources/templates/list'],
  prompts: ['prompts/list']
}

/** The lists can be long and are read on demand, so only their first pages are compared. */
export class ListRevisions {
  readonly counts: Map<ListName, number> = new Map()
  readonly #digests = new Map<ListMethod, string>()

  /** The next comparison does not report this change again. Tools need no count, because the contract holds them. */
  increment(list: ListName): void {
    if (list in METHODS) this.counts.set(list, (this.counts.get(list) ?? 0) + 1)
    for (const method of METHODS[list] ?? []) this.#digests.delete(method)
  }

  /** A list that cannot be read counts as unchanged. A client that asks for it gets the error. */
  compare(upstream: Upstream, list: ListName, onChanged: () => void): void {
    if (upstream.client.getServerCapabilities()?.[list] === undefined) return
    const check = async (method: ListMethod): Promise<void> => {
      const { items } = await upstream.listPage(method, {}, { timeout: TIMEOUT_MS })
      const digest = digestOfSet(withDigits(items))
      if ((this.#digests.get(method) ?? digest) !== digest) onChanged()
      this.#digests.set(method, digest)
    }
    for (const method of METHODS[list] ?? []) check(method).catch(() => {})
  }
}

/** Some servers list their entries in another order each time. */
export function digestOfSet(entries: Iterable<unknown>): string {
  const texts = Array.from(entries, (entry) => JSON.stringify(entry))
  return digestOf(texts.sort().join())
}
