import type { Announcement } from '../../../../protocols/plumtree/messages.ts'

/** Payloads announced that have not come, at most. Whatever is beyond is announced again by others. */
const MAX_MISSING = 16_384
/** And those of them that one peer was the first to announce: whoever announces what nobody has leaves room for the rest. A guess. */
const MAX_EACH = 2_048
/** Neighbours remembered for each: an active view has fewer. */
const MAX_ANNOUNCERS = 16

export interface Announcer {
  peer: string
  hops: number
}

interface Missing {
  /** Monotonic ms when the next announcer is asked. */
  due: number
  readonly first: string
  /** Who is still to be asked, the first first, nobody twice. */
  announcers: Announcer[]
}

/** The payloads that others have announced and nobody has pushed yet. */
export class MissingPayloads {
  readonly #missing = new Map<string, Missing>()
  /** How many of them each peer was the first to announce. */
  readonly #counts = new Map<string, number>()

  /** Monotonic ms when the first of them is to be asked for. */
  get due(): number {
    let due = Number.POSITIVE_INFINITY
    for (const missing of this.#missing.values()) due = Math.min(due, missing.due)
    return due
  }

  announced({ id, hops }: Announcement, peer: string, due: number): void {
    const missing = this.#missing.get(id)
    if (missing !== undefined) {
      const { announcers } = missing
      if (announcers.length < MAX_ANNOUNCERS && !announcers.some((one) => one.peer === peer))
        announcers.push({ peer, hops })
      return
    }
    const count = this.#counts.get(peer) ?? 0
    if (count >= MAX_EACH || this.#missing.size >= MAX_MISSING) return
    this.#counts.set(peer, count + 1)
    this.#missing.set(id, { due, first: peer, announcers: [{ peer, hops }] })
  }

  /** The payload came. Returns who had announced it. */
  received(id: string): readonly Announcer[] {
    const missing = this.#missing.get(id)
    if (missing === undefined) return NOBODY
    this.#forget(id, missing)
    return missing.announcers
  }

  /** Whom to ask for what now; what nobody is left to be asked for is given up. */
  *take(now: number, patience: number): Generator<{ id: string; peer: string }> {
    for (const [id, missing] of this.#missing) {
      if (missing.due > now) continue
      const next = missing.announcers.shift()
      missing.due = now + patience
      if (next === undefined) this.#forget(id, missing)
      else yield { id, peer: next.peer }
    }
  }

  gone(peer: string): void {
    for (const missing of this.#missing.values()) {
      missing.announcers = missing.announcers.filter((announcer) => announcer.peer !== peer)
    }
  }

  #forget(id: string, { first }: Missing): void {
    this.#missing.delete(id)
    const left = this.#counts.get(first)! - 1
    if (left === 0) this.#counts.delete(first)
    else this.#counts.set(first, left)
  }
}

const NOBODY: readonly Announcer[] = []
