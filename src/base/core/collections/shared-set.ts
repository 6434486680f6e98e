import { BoundedMap } from './bounded-map.ts'

const sets = new BoundedMap<string, ReadonlySet<number>>(256)

/** Interns a set of numbers. Thousands of members announce the same few sets, and each copy would take 200 bytes. */
export function sharedSet(values: Iterable<number>): ReadonlySet<number> {
  const list = [...values]
  const key = list.join()
  if (!sets.has(key)) sets.set(key, new Set(list))
  return sets.get(key)!
}
