/** Decides which group key seals each publication, and when to rotate it. */

/** An agent that was given a key. */
export interface Reader {
  readonly peer: string
  readonly agent: string
}

export interface GroupKeyOptions {
  /** How long a key is used, in ms. */
  readonly rotateAfter: number
  /** Maximum messages per key. */
  readonly messages: number
  /** Maximum groups tracked. An evicted group starts again with a new key. */
  readonly groups: number
}

interface Current<R> {
  readonly id: string
  /** The id of the publishing agent's key. */
  readonly agentKey: string
  /** Wall-clock ms. */
  readonly since: number
  used: number
  readonly readers: Map<string, R>
}

/**
 * Each publisher creates its own key per topic, like the sender keys of Signal and Matrix, so no agreement is needed.
 *
 * As far as this node knows, every holder of the current key still reads the topic. When one leaves, the next
 * publication uses a new key.
 */
export class GroupKeys<R extends Reader> {
  readonly #draw: (agentKey: string) => string
  readonly #options: GroupKeyOptions
  /** Least recently used first. */
  readonly #current = new Map<string, Current<R>>()

  /** `draw` returns a unique key id. */
  constructor(draw: (agentKey: string) => string, options: GroupKeyOptions) {
    this.#draw = draw
    this.#options = options
  }

  /**
   * The key for the next message, and the message's number under it. `now`: wall-clock ms. A group key is used with
   * only one `agentKey`, so that revoking the latter covers exactly its messages.
   */
  next(group: string, now: number, agentKey = ''): { id: string; number: number } {
    const { rotateAfter, messages, groups } = this.#options
    let current = this.#current.get(group)
    this.#current.delete(group)
    // The absolute difference stops a backwards clock step from extending a key's life.
    const isOver = current !== undefined && (current.used >= messages || Math.abs(now - current.since) >= rotateAfter)
    if (current?.agentKey !== agentKey || isOver) {
      current = { id: this.#draw(agentKey), agentKey, since: now, used: 0, readers: new Map() }
    }
    this.#current.set(group, current)
    if (this.#current.size > groups) this.#current.delete(this.#current.keys().next().value!)
    return { id: current.id, number: current.used++ }
  }

  /**
   * Records a holder. Call this before sending the key. Old keys are not tracked, since they open no future messages.
   */
  given(group: string, id: string, reader: R): void {
    const current = this.#current.get(group)
    if (current?.id === id) current.readers.set(nameOf(reader), reader)
  }

  left(group: string, reader: Reader): void {
    if (this.#current.get(group)?.readers.has(nameOf(reader))) this.#current.delete(group)
  }

  /** Rotates every key that has a holder for which `reads` is false. */
  review(reads: (group: string, reader: R) => boolean): void {
    for (const [group, { readers }] of this.#current) {
      if (!readers.values().every((reader) => reads(group, reader))) this.#current.delete(group)
    }
  }
}

function nameOf({ peer, agent }: Reader): string {
  return `${peer} ${agent}`
}
