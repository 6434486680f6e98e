/** A queue that serves its senders round robin. */

import { type QueueMember, RemovableQueue } from './removable-queue.ts'

interface Member extends QueueMember {
  readonly sender: string
}

/** The members of one sender keep their order. To remove a member, set its `gone` and call `forget`. */
export class RoundRobinQueue<T extends Member> {
  length = 0
  /** The sender whose turn it is. It is outside the map, so a single sender costs no lookup. */
  #sender = ''
  #current = new RemovableQueue<T>()
  /** In round-robin order. No queue is empty, unless there is no member at all. */
  #others: Map<string, RemovableQueue<T>> | undefined

  push(member: T): void {
    const { sender } = member
    if (this.length++ === 0) this.#sender = sender
    let queue = this.#queueOf(sender)
    if (queue === undefined) (this.#others ??= new Map()).set(sender, (queue = new RemovableQueue()))
    queue.push(member)
  }

  /** The oldest member of a sender, by default of the sender whose turn it is. */
  peek(sender: string = this.#sender): T | undefined {
    return this.#queueOf(sender)?.peek()
  }

  /** Passes the turn on until a sender's oldest member matches, and returns that member. */
  seek(matches: (member: T) => boolean): T | undefined {
    if (this.length === 0) return undefined
    for (let left = this.#others?.size ?? 0; left >= 0; left--) {
      const member = this.#current.peek()!
      if (matches(member)) return member
      this.#rotate()
    }
    return undefined
  }

  /** Removes what `peek` returns. */
  shift(sender: string = this.#sender): T | undefined {
    const queue = this.#queueOf(sender)
    const member = queue?.shift()
    if (member === undefined) return undefined
    this.length--
    if (queue === this.#current) this.#rotate()
    else if (queue!.length === 0) this.#others!.delete(sender)
    return member
  }

  forget({ sender }: T): void {
    const queue = this.#queueOf(sender)!
    this.length--
    queue.forget()
    if (queue.length > 0) return
    if (queue === this.#current) this.#rotate()
    else this.#others!.delete(sender)
  }

  #queueOf(sender: string): RemovableQueue<T> | undefined {
    return sender === this.#sender ? this.#current : this.#others?.get(sender)
  }

  #rotate(): void {
    const others = this.#others
    if (others === undefined || others.size === 0) return
    const [sender, queue] = others.entries().next().value!
    others.delete(sender)
    if (this.#current.length > 0) others.set(this.#sender, this.#current)
    this.#sender = sender
    this.#current = queue
  }
}
