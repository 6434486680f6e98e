/** An agent that was given a key. */
export interface Reader {
  readonly peer: string
  readonly agent: string
}

export interface GroupKeyOptions {
  /** ms for which one key is used. */
  readonly rotateAfter: number
  /** Messages under one key. */
  readonly messages: number
  /** Groups that are remembered; one that was forgotten begins with another key. */
  readonly groups: number
}

interface Current<R> {
  /** Named anew for each key. */
  readonly id: string
  /** Wall-clock ms. */
  readonly since: number
  used: number
  readonly readers: Map<string, R>
}

/**
 * Which key an agent seals with what it publishes to a topic. It makes the keys itself (Signal's and Matrix's groups call them
 * sender keys): nobody has to agree with anybody, and each key has one who knows to whom it was given.
 *
 * Invariant: whoever was given the key that is current reads the topic still, as far as this node has heard. Who leaves takes
 * the key along, so what is published next has another.
 */
export class GroupKeys<R extends Reader> {
  readonly #draw: () => string
  readonly #options: GroupKeyOptions
  /** The one used longest ago first. */
  readonly #current = new Map<string, Current<R>>()

  /** `draw`: an id that nobody has drawn before. */
  constructor(draw: () => string, options: GroupKeyOptions) {
    this.#draw = draw
    this.#options = options
  }

  /** The key for the next message, and the message's number under it. `now`: wall-clock ms. */
  next(group: string, now: number): { id: string; number: number } {
    const { rotateAfter, messages, groups } = this.#options
    let current = this.#current.get(group)
    this.#current.delete(group)
    // A clock that was set back must not make a key last.
    const isOver = current !== undefined && (current.used >= messages || Math.abs(now - current.since) >= rotateAfter)
    if (current === undefined || isOver) current = { id: this.#draw(), since: now, used: 0, readers: new Map() }
    this.#current.set(group, current)
    if (this.#current.size > groups) this.#current.delete(this.#current.keys().next().value!)
    return { id: current.id, number: current.used++ }
  }

  /** Before the key leaves. A key that is no longer current gives nobody what comes. */
  given(group: string, id: string, reader: R): void {
    const current = this.#current.get(group)
    if (current?.id === id) current.readers.set(nameOf(reader), reader)
  }

  left(group: string, reader: Reader): void {
    if (this.#current.get(group)?.readers.has(nameOf(reader))) this.#current.delete(group)
  }

  /** Rotates the keys of all who read no more. */
  review(reads: (group: string, reader: R) => boolean): void {
    for (const [group, { readers }] of this.#current) {
      if (!readers.values().every((reader) => reads(group, reader))) this.#current.delete(group)
    }
  }
}

function nameOf({ peer, agent }: Reader): string {
  return `${peer} ${agent}`
}
