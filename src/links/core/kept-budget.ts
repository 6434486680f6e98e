/** The peers that must give up what is kept for them, largest first, so that the rest fits into `limit` bytes. */
export function overBudget(kept: ReadonlyMap<string, number>, limit: number): string[] {
  let total = 0
  const smallestFirst = [...kept].sort((a, b) => a[1] - b[1])
  return smallestFirst.flatMap(([peer, bytes]) => ((total += bytes) > limit ? [peer] : [])).reverse()
}
