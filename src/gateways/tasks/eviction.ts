/** Makes room in a gateway's table of local tasks. */

import { Shares } from '../../base/core/flow/fair-share.ts'

export interface EvictableTasks<E> {
  entries(): Iterable<E>
  ownerOf(entry: E): string
  isIdle(entry: E): boolean
  /** Deletes one of a caller's idle tasks. */
  evict(idle: E[]): void
}

export interface TaskBudget<E> {
  readonly limit: number
  total(): number
  sizeOf(entry: E): number
}

/**
 * Evicts idle tasks of the caller that uses the most, counting its running tasks. If that caller has none, `owner` uses
 * the budget's reserve, and then evicts from callers that use at least as much as itself. Returns false without room.
 */
export function makeRoom<E>(tasks: EvictableTasks<E>, budget: TaskBudget<E>, owner: string, size: number): boolean {
  while (size > 0 && budget.total() + size > budget.limit) {
    const shares = new Shares()
    for (const entry of tasks.entries()) shares.add(tasks.ownerOf(entry), budget.sizeOf(entry))
    const idle = Map.groupBy([...tasks.entries()].filter(tasks.isIdle), tasks.ownerOf)
    const [payer] = [...idle.keys()].sort((a, b) => shares.of(b) - shares.of(a))
    const share = payer === undefined ? -1 : shares.of(payer)
    if (shares.byOwner.values().some((each) => each > share) && shares.fits(budget.limit, owner, size)) return true
    if (share < shares.of(owner)) return false
    tasks.evict(idle.get(payer!)!)
  }
  return true
}
