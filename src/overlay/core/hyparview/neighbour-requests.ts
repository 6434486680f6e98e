import type { HyParViewMessage, NeighbourReply, NeighbourRequest } from '../../../../protocols/hyparview/messages.ts'
import type { HyParViewOptions } from './options.ts'
import { Reservations } from './reservations.ts'
import type { Views } from './views.ts'

/** Peers that may refuse before a node with more than half of its neighbours waits for the next shuffle. A guess. */
const REFUSALS = 2

/** How two peers agree on a link, by what room both have. `now`: monotonic ms. */
export class NeighbourRequests {
  readonly #options: HyParViewOptions
  readonly #views: Views
  readonly #send: (to: string, message: HyParViewMessage) => void
  readonly #reserved: Reservations
  /** Who had no room, since the last shuffle. */
  readonly #refused = new Set<string>()
  /** Whom we asked to let us in. */
  #contact = ''
  /** Monotonic ms until which those are on their way whom a full contact has told of us. */
  #awaited = Number.NEGATIVE_INFINITY

  constructor(options: HyParViewOptions, views: Views, send: (to: string, message: HyParViewMessage) => void) {
    this.#options = options
    this.#views = views
    this.#send = send
    this.#reserved = new Reservations(options.requestTimeout)
  }

  /** Neighbours that there is room for besides those that were asked and those that are to be inherited. */
  get room(): number {
    return Math.max(0, this.#options.activeView - this.#views.active.size - this.#reserved.size)
  }

  /** Nobody was asked, and nobody is to be inherited. */
  get idle(): boolean {
    return this.#reserved.size === 0
  }

  isAsked(peer: string): boolean {
    return this.#reserved.asked.has(peer)
  }

  join(contact: string, now: number): void {
    this.#contact = contact
    this.#reserved.ask(contact, now)
    this.#send(contact, { kind: 'join' })
  }

  ask(peer: string, inherited: boolean, now: number): void {
    // However many are named to us.
    if (this.#reserved.asked.size >= 2 * this.#options.activeView) {
      this.#views.passive.remember([peer])
      return
    }
    const { room } = this
    this.#reserved.ask(peer, now)
    this.#send(peer, { kind: 'neighbour', room, inherited })
  }

  /**
   * A link is added where both have room, or into another link of the one that has none if the other has room for two. An heir
   * takes everybody who is left to it, up to twice its view: what is too much goes with the next who is taken in.
   */
  requested(from: string, { room: theirs, inherited }: NeighbourRequest, now: number): void {
    const { active, passive } = this.#views
    if (inherited) this.#reserved.inherited()
    const ours = this.room
    const fits = inherited
      ? active.size < 2 * this.#options.activeView
      : (theirs > 0 && ours > 0) || theirs > 1 || ours > 1
    if (fits || active.has(from)) {
      if (!inherited && theirs === 0 && !active.has(from)) this.#reserved.inherit(now)
      this.accept(from)
      this.#views.add(from, inherited)
      return
    }
    this.#send(from, { kind: 'neighbour-reply', accepted: false, full: true })
    passive.remember([from])
  }

  accept(peer: string): void {
    const { active } = this.#views
    const full = !active.has(peer) && active.size >= this.#options.activeView
    this.#send(peer, { kind: 'neighbour-reply', accepted: true, full })
  }

  answered(from: string, { accepted, full }: NeighbourReply, now: number): void {
    const asked = this.#reserved.release(from)
    if (accepted) {
      if (full && asked) {
        if (this.#views.active.size === 0) this.#awaited = now + this.#options.requestTimeout
        this.#reserved.inherit(now)
      }
      this.#views.add(from)
      return
    }
    if (!asked) return
    this.#refused.add(from)
    this.heal(now)
  }

  /** Nothing comes from the peer any more. Returns whether anything was to. */
  lose(peer: string): boolean {
    return this.#reserved.release(peer)
  }

  /**
   * Asks backups for as many links as are missing: of those with room for two each may bring another. Where hardly anybody has room
   * whoever lacks one neighbour would dial everybody, so that one who has most of them asks a few between two shuffles.
   */
  heal(now: number): void {
    const { active, passive } = this.#views
    const { asked } = this.#reserved
    // Whoever lets us in knows who has room, or makes some.
    if (active.size === 0 ? asked.has(this.#contact) : now < this.#awaited) return
    while (asked.size < this.room) {
      if (2 * active.size > this.#options.activeView && this.#refused.size >= REFUSALS) return
      const candidate = passive.pick([...asked.keys(), ...this.#refused])
      if (candidate === undefined) return
      this.ask(candidate, false, now)
    }
  }

  expire(now: number): void {
    this.#reserved.expire(now)
  }

  /** Whoever had no room may be asked again. */
  forgive(): void {
    this.#refused.clear()
  }
}
