/** Tracks Plumtree payloads that were announced but have not arrived, and which peer to ask for each. */

import type { Announcement } from '../../../../protocols/plumtree/messages.ts'

/** Announcements beyond this limit are dropped. Other neighbours will repeat them. */
const MAX_MISSING = 16_384
/** Limit per first announcer, so that one peer's bogus announcements cannot fill the table. */
const MAX_PER_PEER = 2_048
/** More than a default active view has. */
const MAX_ANNOUNCERS = 16

interface Announcer {
  peer: string
  hops: number
}

export interface Missing {
  /** Monotonic ms when the next announcer is asked. */
  due: number
  readonly first: string
  /** When the first request was due. */
  readonly since: number
  /** Whether only offers have named the payload. Their senders may be leaves, which would have to fetch it. */
  readonly isOffered: boolean
  /** The announcer that was asked last. */
  asked?: string | undefined
  /** Distinct announcers that have not been asked yet, in arrival order. */
  announcers: Announcer[]
}

export class MissingPayloads {
  readonly #missing = new Map<string, Missing>()
  /** The number of missing payloads by first announcer. */
  readonly #counts = new Map<string, number>()

  /** When the next request is due, in monotonic ms. */
  get due(): number {
    let due = Number.POSITIVE_INFINITY
    for (const missing of this.#missing.values()) due = Math.min(due, missing.due)
    return due
  }

  /** The oldest payload that is overdue and has not been requested. */
  overdue(now: number): Missing | undefined {
    return this.#missing.values().find(({ asked, since }) => asked === undefined && since <= now)
  }

  announced({ id, hops }: Announcement, peer: string, due: number, isOffered = false): void {
    const missing = this.#missing.get(id)
    if (missing?.isOffered && !isOffered) this.#forget(id, missing)
    else if (missing !== undefined) {
      const { announcers } = missing
      if (announcers.length < MAX_ANNOUNCERS && !announcers.some((one) => one.peer === peer))
        announcers.push({ peer, hops })
      return
    }
    const count = this.#counts.get(peer) ?? 0
    if (count >= MAX_PER_PEER || this.#missing.size >= MAX_MISSING) return
    this.#counts.set(peer, count + 1)
    this.#missing.set(id, { due, since: due, first: peer, isOffered, announcers: [{ peer, hops }] })
  }

  /** Records a payload's arrival, and returns its entry if it was announced. */
  received(id: string): Missing | undefined {
    const missing = this.#missing.get(id)
    if (missing !== undefined) this.#forget(id, missing)
    return missing
  }

  /**
   * Yields the requests that are due, unless the payload `mayArrive` without one. Abandons a payload once all its
   * announcers have been asked.
   */
  *take(
    now: number,
    timeout: (asked: string | undefined) => number,
    mayArrive: (missing: Missing) => boolean
  ): Generator<{ id: string; peer: string }> {
    for (const [id, missing] of this.#missing) {
      if (missing.due > now) continue
      if (missing.announcers.length === 0) {
        this.#forget(id, missing)
        continue
      }
      const peer = mayArrive(missing) ? undefined : missing.announcers.shift()!.peer
      missing.asked = peer ?? missing.asked
      missing.due = now + timeout(missing.asked)
      if (peer !== undefined) yield { id, peer }
    }
  }

  /** Yields, oldest first, the payloads that `peer` has announced and has not been asked for, and also `including`. */
  *takeAll(peer: string, due: number, including?: string): Generator<string> {
    for (const [id, missing] of this.#missing) {
      const others = missing.announcers.filter((announcer) => announcer.peer !== peer)
      const isOpen = !missing.isOffered && others.length < missing.announcers.length
      if (!isOpen && id !== including) continue
      Object.assign(missing, { announcers: others, asked: peer, due })
      yield id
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
