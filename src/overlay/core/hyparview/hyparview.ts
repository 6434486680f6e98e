import type { Disconnect, HyParViewMessage } from '../../../../protocols/hyparview/messages.ts'
import type { Random, Sink } from '../../../base/core/machine.ts'
import type { Topology, TopologyEffect, TopologyInput, TopologyMember } from '../topology.ts'
import { NeighbourRequests } from './neighbour-requests.ts'
import { HYPARVIEW_DEFAULTS, type HyParViewOptions } from './options.ts'
import type { PassiveView } from './passive-view.ts'
import type { Sample } from './sample.ts'
import { Views } from './views.ts'

/**
 * HyParView (Leitão, Pereira, Rodrigues, DSN 2007): a small active view of neighbours, the same from both ends, and a larger
 * passive one of peers to replace them.
 *
 * Invariant, beyond the paper: without failures no link goes but where a path takes its place. Whoever is full takes a peer in
 * by splitting a link: the neighbour that has to go is handed over to the peer as its heir's neighbour, and keeps as many as it
 * had. So however many join at once, nobody is cut off; the paper drops a random neighbour, and leaves islands now and then.
 *
 * @example
 * const overlay = new HyParView(self, {}, random)
 * overlay.handle({ kind: 'join', contact }, now, effects)
 */
export class HyParView implements Topology {
  readonly #self: string
  readonly #options: HyParViewOptions
  readonly #views: Views
  readonly #active: Sample
  readonly #passive: PassiveView
  readonly #requests: NeighbourRequests
  /** Who lives, as far as the membership view knows. */
  #members: readonly TopologyMember[] = []
  /** Who was told of to others, since the last shuffle. */
  readonly #announced = new Set<string>()
  #shuffleAt: number | undefined
  /** Monotonic ms of the last link to another side of a partition. */
  #reunitedAt = Number.NEGATIVE_INFINITY
  #leaving = false
  /** Set by `handle` before anything else. */
  #now = 0
  #sink: Sink<TopologyEffect> = []
  readonly #random: Random

  constructor(self: string, options: Partial<HyParViewOptions>, random: Random) {
    this.#self = self
    this.#options = { ...HYPARVIEW_DEFAULTS, ...options }
    this.#random = random
    this.#views = new Views(self, this.#options, random, (effect) => this.#sink.push(effect))
    this.#active = this.#views.active
    this.#passive = this.#views.passive
    this.#requests = new NeighbourRequests(this.#options, this.#views, (to, message) => this.#send(to, message))
  }

  get neighbours(): Iterable<string> {
    return this.#active
  }

  /** Peers to replace them. */
  get backups(): Iterable<string> {
    return this.#passive
  }

  handle(input: TopologyInput, now: number, sink: Sink<TopologyEffect>): void {
    this.#now = now
    this.#sink = sink
    if (this.#leaving) return
    switch (input.kind) {
      case 'receive':
        this.#receive(input.from, input.message)
        break
      case 'adopt':
        for (const peer of input.peers) this.#active.add(peer)
        break
      case 'join':
        this.#join(input.contact)
        break
      case 'unreachable':
        this.#lose(input.peer)
        break
      case 'members':
        this.#members = input.members
        // The membership view is as good as a passive one, if drawn from by lot: else all would ask whoever came last.
        if (this.#active.size < this.#options.activeView) this.#passive.remember(this.#draw(this.#options.passiveView))
        break
      case 'reunited':
        this.#reunite(input.peer)
        break
      case 'tick':
        this.#tick()
        break
      case 'leave':
        this.#leaving = true
        this.#views.dissolve()
        break
    }
  }

  #lose(peer: string): void {
    const missed = this.#requests.lose(peer) || this.#active.has(peer)
    this.#passive.delete(peer)
    this.#views.drop(peer)
    if (missed) this.#requests.heal(this.#now)
  }

  #receive(from: string, message: HyParViewMessage): void {
    switch (message.kind) {
      case 'join':
        this.#welcome(from)
        break
      case 'forward-join':
        if (this.#views.isNeighbour(from)) this.#walk(from, message.peer, message.ttl)
        break
      case 'neighbour':
        this.#requests.requested(from, message, this.#now)
        break
      case 'neighbour-reply':
        this.#requests.answered(from, message, this.#now)
        break
      case 'disconnect':
        this.#disconnected(from, message)
        break
      case 'shuffle':
        if (this.#views.isNeighbour(from)) this.#passive.shuffled(from, message)
        break
      case 'shuffle-reply':
        if (this.#passive.exchanged(message)) this.#escape()
        break
    }
  }

  #draw(count: number): string[] {
    const members = this.#members
    if (members.length === 0) return []
    return Array.from({ length: count }, () => members[Math.floor(this.#random() * members.length)]!.peer)
  }

  // ---- joining -----------------------------------------------------------------------------------------------------

  #join(contact: string): void {
    if (contact === this.#self || this.#active.has(contact) || this.#requests.isAsked(contact)) return
    this.#requests.join(contact, this.#now)
  }

  /**
   * Whoever joins again and again is taken in each time, and sets others to work once. Each that takes a newcomer in by splitting a
   * link brings it two, so half as many as it needs are enough, we among them; the paper sends all neighbours, and most come for nothing.
   */
  #welcome(peer: string): void {
    this.#requests.accept(peer)
    const others = this.#announced.has(peer) ? 0 : Math.ceil(this.#options.activeView / 2) - 1
    this.#announced.add(peer)
    for (const other of this.#active.draw(others, peer)) {
      this.#send(other, { kind: 'forward-join', peer, ttl: this.#options.activeWalk })
    }
    this.#views.add(peer)
  }

  /** Where the walk ends the newcomer is offered a link. */
  #walk(from: string, peer: string, steps: number): void {
    if (peer === this.#self) return
    const ttl = Math.min(steps, this.#options.activeWalk)
    const next = ttl > 0 ? this.#active.pick(from, peer) : undefined
    if (next === undefined) {
      if (!this.#active.has(peer)) this.#requests.ask(peer, false, this.#now)
      return
    }
    if (ttl === this.#options.passiveWalk) this.#passive.remember([peer])
    this.#send(next, { kind: 'forward-join', peer, ttl: ttl - 1 })
  }

  #disconnected(from: string, { alive, heir }: Disconnect): void {
    this.#views.drop(from)
    if (alive) this.#passive.remember([from])
    else this.#passive.delete(from)
    // Also from who is no neighbour any more: where both let go of each other at once, both leave an heir.
    if (heir !== undefined && heir !== this.#self && !this.#active.has(heir)) this.#requests.ask(heir, true, this.#now)
    else this.#requests.heal(this.#now)
  }

  // ---- keeping it together -----------------------------------------------------------------------------------------

  #tick(): void {
    this.#requests.expire(this.#now)
    // Nodes that start together do not shuffle together.
    this.#shuffleAt ??= this.#now + this.#random() * this.#options.shuffleInterval
    if (this.#now >= this.#shuffleAt) {
      this.#shuffleAt = this.#now + (0.75 + 0.5 * this.#random()) * this.#options.shuffleInterval
      this.#requests.forgive()
      this.#announced.clear()
      this.#passive.shuffle()
    }
    // Heirs of several at once, and servers that are none any more, have more than they should.
    const surplus = this.#active.size - this.#options.activeView
    for (let count = Math.ceil((surplus - 1) / 4); count > 0; count--) this.#views.handOver()
    this.#requests.heal(this.#now)
  }

  /** Full views would never meet: neighbours are made each other's, which leaves room for two. One link for each interval. */
  #reunite(peer: string): void {
    if (this.#active.has(peer) || this.#requests.isAsked(peer)) return
    this.#passive.remember([peer])
    if (this.#now - this.#reunitedAt < this.#options.shuffleInterval / 2) return
    this.#reunitedAt = this.#now
    if (this.#requests.room < 2 && this.#active.size > 2) this.#views.pair()
    this.#requests.ask(peer, false, this.#now)
  }

  /**
   * A few who are only each other's neighbours have room for one each or none, and nobody else has any: whoever hands neighbours
   * over to another until there is room for two is refused by nobody. Where all who live are few it means nothing.
   */
  #escape(): void {
    if (!this.#requests.idle) return
    const others = this.#members.filter(({ peer }) => peer !== this.#self && !this.#active.has(peer))
    const other = others[Math.floor(this.#random() * others.length)]
    if (other === undefined || (this.#requests.room === 0 && others.length < 2 * this.#options.activeView)) return
    while (this.#requests.room < 2 && this.#active.size > 1) this.#views.handOver()
    this.#requests.ask(other.peer, false, this.#now)
  }

  #send(to: string, message: HyParViewMessage): void {
    this.#sink.push({ kind: 'send', to, message })
  }
}
