/** Reads a hosted server's paged lists. */

import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { LIST_FIELDS, type ListMethod, type ListPosition } from '../conventions.ts'

/** A server may filter its pages after it has cut them, so some pages without a new item are normal. */
const MAX_FRUITLESS_PAGES = 1_000
const MAX_ITEMS = 1_000_000

export const START: ListPosition = { skip: 0, offset: 0 }

export interface Page {
  readonly items: readonly unknown[]
  readonly nextCursor: unknown
}

export interface ListEntry {
  readonly item: unknown
  /** Where a later read finds this item again. */
  readonly position: ListPosition
}

/**
 * Yields the items from a position on, and `undefined` with the position of each further page. A list that repeats
 * itself ends, and `report` is told. If the position's cursor is refused, for example because another member of the pool
 * issued it, the list is read from its start up to the position's offset.
 */
export async function* readList(
  method: ListMethod,
  fetchPage: (cursor: string | undefined) => Promise<Page>,
  from: ListPosition,
  report: (problem: string) => void
): AsyncGenerator<ListEntry> {
  const { key } = LIST_FIELDS[method]
  const cursors = new Set<string>()
  const keys = new Set<unknown>()
  let { cursor } = from
  let offset = from.offset - from.skip
  let page = await fetchPage(cursor).catch((error: unknown) => {
    if (cursor === undefined || error instanceof MeshError) throw error
    cursor = undefined
    offset = 0
    return fetchPage(undefined)
  })
  for (let fruitless = 0; ; page = await fetchPage(cursor)) {
    const isRepeat = cursor !== undefined && cursors.has(cursor)
    if (cursor !== undefined) cursors.add(cursor)
    const isNew = page.items.some((item) => !keys.has(propertyOf(item, key)))
    fruitless = isNew ? 0 : fruitless + 1
    if ((isRepeat && !isNew) || fruitless > MAX_FRUITLESS_PAGES || offset >= MAX_ITEMS) {
      return report(`The pages of ${method} do not end, so the list stops after ${keys.size} items.`)
    }
    for (const [skip, item] of isNew ? page.items.entries() : []) {
      keys.add(propertyOf(item, key))
      if (offset >= from.offset) yield { item, position: { cursor, skip, offset } }
      offset++
    }
    if (typeof page.nextCursor !== 'string' || page.nextCursor === '') return
    cursor = page.nextCursor
    if (offset >= from.offset) yield { item: undefined, position: { cursor, skip: 0, offset } }
  }
}
