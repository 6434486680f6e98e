import type { HyParViewMessage } from '../../../../protocols/hyparview/messages.ts'
import type { Random } from '../../../base/core/machine.ts'
import type { TopologyEffect } from '../topology.ts'
import type { HyParViewOptions } from './options.ts'
import { PassiveView } from './passive-view.ts'
import { Sample } from './sample.ts'

/**
 * HyParView's active and passive views, and the moves between them. A dropped neighbour is given an heir to connect to
 * instead, which preserves connectivity.
 */
export class Views {
  readonly active: Sample
  readonly passive: PassiveView
  readonly #self: string
  readonly #options: HyParViewOptions
  readonly #emitEffect: (effect: TopologyEffect) => void

  constructor(self: string, options: HyParViewOptions, random: Random, emitEffect: (effect: TopologyEffect) => void) {
    this.#self = self
    this.#options = options
    this.#emitEffect = emitEffect
    this.active = new Sample(random)
    const send = (to: string, message: HyParViewMessage): void => emitEffect({ kind: 'send', to, message })
    this.passive = new PassiveView(self, options, random, this.active, send)
  }

  /** Adds a neighbour. If the view overflows, hands another neighbour over to it, unless `spare` is set. */
  add(peer: string, spare = false): void {
    if (peer === this.#self || this.active.has(peer)) return
    this.active.add(peer)
    this.passive.delete(peer)
    this.#emitEffect({ kind: 'neighbour-up', peer })
    if (!spare && this.active.size > this.#options.activeView) this.part(this.active.pick(peer)!, peer)
  }

  /** Drops a neighbour and tells it to connect to `heir`. */
  part(peer: string, heir: string | undefined): void {
    this.drop(peer)
    this.passive.remember([peer])
    this.#disconnect(peer, true, heir)
  }

  drop(peer: string): void {
    if (this.active.delete(peer)) this.#emitEffect({ kind: 'neighbour-down', peer })
  }

  /** Checks that the sender is a neighbour, and sends it a disconnect if it is not. */
  isNeighbour(from: string): boolean {
    if (this.active.has(from)) return true
    this.#disconnect(from, true, undefined)
    return false
  }

  /** Hands one neighbour over to another, through which it stays reachable. */
  handOver(): void {
    const [one, other] = this.active.draw(2)
    this.part(one!, other)
  }

  /**
   * Drops two neighbours and links them to each other, the reverse of a split. It picks the oldest and the newest, so
   * that it cannot undo a split that has just healed a partition.
   */
  pair(): void {
    const [one, other] = this.active.ends
    this.part(one, other)
    this.part(other, one)
  }

  /** Leaves the overlay, pairing up the neighbours. */
  dissolve(): void {
    const all = this.active.draw(this.active.size)
    for (const [i, peer] of all.entries()) {
      const heir = all[i % 2 === 0 ? i + 1 : i - 1]
      this.drop(peer)
      this.#disconnect(peer, false, heir)
    }
  }

  #disconnect(to: string, alive: boolean, heir: string | undefined): void {
    this.#emitEffect({ kind: 'send', to, message: { kind: 'disconnect', alive, heir } })
  }
}
