/** An unordered intrusive set for short-lived objects. */

/** `setIndex` is the member's index in its set, or -1 outside one. */
export interface IntrusiveSetMember {
  setIndex: number
}

/** Replaces `Set` on hot paths, where V8's discarded hash tables would keep deleted members alive. */
export class IntrusiveSet<T extends IntrusiveSetMember> {
  readonly #members: T[] = []

  get size(): number {
    return this.#members.length
  }

  add(member: T): void {
    member.setIndex = this.#members.length
    this.#members.push(member)
  }

  /** Does nothing if the member is in no set. */
  delete(member: T): void {
    const { setIndex } = member
    if (setIndex < 0) return
    member.setIndex = -1
    const last = this.#members.pop()!
    if (last === member) return
    this.#members[setIndex] = last
    last.setIndex = setIndex
  }

  /** Returns a copy, so members can be deleted during iteration. */
  values(): T[] {
    return this.#members.slice()
  }
}
