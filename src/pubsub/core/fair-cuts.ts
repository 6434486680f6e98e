/** Decides which names give up how much of a full budget. */

/** Up to this many names are compared one by one. */
export const MAX_COMPARED = 32

type Usage = readonly [name: string, size: number]

export function sumOf(usages: Iterable<Usage>): number {
  return Iterator.from(usages).reduce((sum, [, size]) => sum + size, 0)
}

/**
 * Max-min fairness: the largest names are cut to one level until `excess` is covered. Returns the cut of each.
 *
 * Many names are first grouped by the character after their common prefix, and each group counts as one name. A user
 * with thousands of small topics is therefore cut before a user with one that is larger than each of them.
 */
export function fairCuts(
  usages: readonly Usage[],
  excess: number,
  cuts: Map<string, number> = new Map()
): Map<string, number> {
  if (excess <= 0 || usages.length === 0) return cuts
  const [name, size] = usages[0]!
  if (usages.length === 1) return cuts.set(name, Math.min(size, excess))
  let prefix = name
  for (const [other] of usages) while (!other.startsWith(prefix)) prefix = prefix.slice(0, -1)
  const groups = Map.groupBy(usages, ([one]) => (usages.length > MAX_COMPARED ? one[prefix.length] : one))
  const sorted = Array.from(groups.values(), (group) => ({ group, total: sumOf(group) }))
  let left = Math.max(0, sumOf(usages) - excess)
  for (const [index, { group, total }] of sorted.sort((a, b) => a.total - b.total).entries()) {
    const kept = Math.min(total, Math.floor(left / (sorted.length - index)))
    left -= kept
    fairCuts(group, total - kept, cuts)
  }
  return cuts
}
