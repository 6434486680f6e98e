/** Turns the legs of a route into the steps that the publisher runs, and adds the causal stamp. */

import { encodeStamp } from '../../protocols/causality/block-encoder.ts'
import { DeliveryPath, type DestinationKind, publicationKind } from '../../protocols/causality/constants.ts'
import type { CausalDriver } from '../causality/driver.ts'
import type { Publication } from './common/publication.ts'
import type { WaySender } from './way.ts'

/** One way's part of a topic's route. */
export interface Leg {
  readonly sender: WaySender
  readonly targets: unknown
}

export interface Step {
  readonly sender: Pick<WaySender, 'canTake' | 'add'>
  readonly targets: unknown
}

/** Combines the legs that transmit a causal stamp, which must be adjacent, into one step. */
export function withCausalStamp(legs: readonly Leg[], order: CausalDriver | undefined): readonly Step[] {
  const stamped = legs.filter(({ sender }) => sender.causal !== undefined)
  if (order === undefined || stamped.length === 0) return legs
  const step = { sender: new CausalStamper(order, stamped), targets: stamped }
  const steps: Step[] = [...legs]
  steps.splice(legs.indexOf(stamped[0]!), stamped.length, step)
  return steps
}

function peersOf(leg: Leg | undefined): readonly string[] {
  return leg === undefined ? [] : leg.sender.causal!.peers(leg.targets)
}

/** All copies share one causal stamp, because a peer with both kinds of subscription may get either first. */
class CausalStamper {
  readonly #order: CausalDriver
  readonly #kind: DestinationKind
  /** The peers that get at-most-once copies over links. */
  readonly #linked: readonly string[]
  readonly #reliable: readonly string[]

  constructor(order: CausalDriver, legs: readonly Leg[]) {
    const reliable = legs.find(({ sender }) => sender.causal!.path === DeliveryPath.reliable)
    const once = legs.find((leg) => leg !== reliable)
    const isBroadcast = once && once.sender.causal!.path === DeliveryPath.broadcast
    this.#order = order
    this.#kind = publicationKind(isBroadcast, reliable !== undefined)
    this.#linked = peersOf(once)
    this.#reliable = peersOf(reliable)
  }

  canTake(legs: readonly Leg[], publication: Publication): boolean {
    for (const { sender, targets } of legs) if (!sender.canTake(targets, publication)) return false
    return true
  }

  add(legs: readonly Leg[], publication: Publication): void {
    if (!publication.ordered) {
      for (const { sender, targets } of legs) sender.add(targets, publication)
      return
    }
    const order = this.#order
    const first = legs[0]!
    // A run is one causal message, so it must travel in one frame.
    const runs = legs.length === 1 && publication.tokens === undefined ? first.sender.causal : undefined
    if (runs?.extendRun?.(first.targets, publication, order.version)) return
    const outgoing = order.stampPublication()
    publication.stamp = encodeStamp(this.#kind, outgoing)
    publication.causalNumber = outgoing.number
    for (const { sender, targets } of legs) sender.add(targets, publication)
    order.published(this.#kind, publication.topic, this.#linked, this.#reliable)
    runs?.beginRun?.(first.targets, publication, order.version)
  }
}
