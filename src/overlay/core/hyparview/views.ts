import type { HyParViewMessage } from '../../../../protocols/hyparview/messages.ts'
import type { Random } from '../../../base/core/machine.ts'
import type { TopologyEffect } from '../topology.ts'
import type { HyParViewOptions } from './options.ts'
import { PassiveView } from './passive-view.ts'
import { Sample } from './sample.ts'

/**
 * The neighbours, the peers to replace them, and how one becomes the other. Each link that ends leaves an heir: two neighbours
 * become each other's in our place, so that whoever was reached by way of us still is.
 */
export class Views {
  readonly active: Sample
  readonly passive: PassiveView
  readonly #self: string
  readonly #options: HyParViewOptions
  readonly #tell: (effect: TopologyEffect) => void

  constructor(self: string, options: HyParViewOptions, random: Random, tell: (effect: TopologyEffect) => void) {
    this.#self = self
    this.#options = options
    this.#tell = tell
    this.active = new Sample(random)
    const send = (to: string, message: HyParViewMessage): void => tell({ kind: 'send', to, message })
    this.passive = new PassiveView(self, options, random, this.active, send)
  }

  /** Whoever is too many is left to the new neighbour. `spare`: nobody is. */
  add(peer: string, spare = false): void {
    if (peer === this.#self || this.active.has(peer)) return
    this.active.add(peer)
    this.passive.delete(peer)
    this.#tell({ kind: 'neighbour-up', peer })
    if (!spare && this.active.size > this.#options.activeView) this.part(this.active.pick(peer)!, peer)
  }

  /** Lets go of a neighbour, who is told whose it is to be instead. */
  part(peer: string, heir: string | undefined): void {
    this.drop(peer)
    this.passive.remember([peer])
    this.#disconnect(peer, true, heir)
  }

  drop(peer: string): void {
    if (this.active.delete(peer)) this.#tell({ kind: 'neighbour-down', peer })
  }

  /** False for who believes to be a neighbour and is none: it is told so. */
  isNeighbour(from: string): boolean {
    if (this.active.has(from)) return true
    this.#disconnect(from, true, undefined)
    return false
  }

  /** One neighbour goes to another that stays: it is still reached by way of that one. */
  handOver(): void {
    const [one, other] = this.active.draw(2)
    this.part(one!, other)
  }

  /**
   * Makes two neighbours each other's in our place: the reverse of splitting a link. The oldest and the newest, or a split that has
   * just joined two sides would be undone.
   */
  pair(): void {
    const [one, other] = this.active.ends
    this.part(one, other)
    this.part(other, one)
  }

  /** Neighbours are made each other's, in pairs: we leave. */
  dissolve(): void {
    const all = this.active.draw(this.active.size)
    for (const [i, peer] of all.entries()) {
      const heir = all[i % 2 === 0 ? i + 1 : i - 1]
      this.drop(peer)
      this.#disconnect(peer, false, heir)
    }
  }

  #disconnect(to: string, alive: boolean, heir: string | undefined): void {
    this.#tell({ kind: 'send', to, message: { kind: 'disconnect', alive, heir } })
  }
}
