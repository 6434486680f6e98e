/** An unordered intrusive set for short-lived objects. */

/** `place` is the member's index in its set, or -1 outside one. */
export interface IntrusiveSetMember {
  place: number
}

/** Replaces `Set` on hot paths, where V8's discarded hash tables would keep deleted members alive. */
export class IntrusiveSet<T extends IntrusiveSetMember> {
  readonly #members: T[] = []

  get size(): number {
    return this.#members.length
  }

  add(member: T): void {
    member.place = this.#members.length
    this.#members.push(member)
  }

  /** Does nothing if the member is in no set. */
  delete(member: T): void {
    const { place } = member
    if (place < 0) return
    member.place = -1
    const last = this.#members.pop()!
    if (last === member) return
    this.#members[place] = last
    last.place = place
  }

  /** Returns a copy, so members can be deleted during iteration. */
  values(): T[] {
    return this.#members.slice()
  }
}
