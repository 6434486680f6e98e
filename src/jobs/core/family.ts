/** The links between jobs and the children that they have submitted. */

import { NONE } from './rows.ts'

/** A forest of rows. A link lasts until either job is deleted, or the parent's steps are discarded. */
export class Family {
  /** By child, in the order of their submission. */
  readonly parents: Map<number, number> = new Map()
  readonly #children = new Map<number, Set<number>>()

  /** `NONE` if the job has no parent. */
  parentOf(row: number): number {
    return this.parents.get(row) ?? NONE
  }

  hasChildren(row: number): boolean {
    return this.#children.has(row)
  }

  /** Oldest first. */
  childrenOf(row: number): Iterable<number> {
    return this.#children.get(row) ?? []
  }

  /** Each job comes before its own children. */
  descendantsOf(row: number): number[] {
    const found = [...this.childrenOf(row)]
    for (const descendant of found) for (const child of this.childrenOf(descendant)) found.push(child)
    return found
  }

  link(child: number, parent: number): void {
    this.parents.set(child, parent)
    this.#children.set(parent, (this.#children.get(parent) ?? new Set()).add(child))
  }

  unlinkChildren(row: number): void {
    for (const child of this.childrenOf(row)) this.parents.delete(child)
    this.#children.delete(row)
  }

  delete(row: number): void {
    this.unlinkChildren(row)
    const parent = this.parentOf(row)
    const siblings = this.#children.get(parent)
    this.parents.delete(row)
    if (siblings?.delete(row) && siblings.size === 0) this.#children.delete(parent)
  }
}
