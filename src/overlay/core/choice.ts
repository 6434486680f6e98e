/** Implements `overlay: 'auto'`: a full mesh for few nodes, HyParView for many. */

import type { Choice } from '../../base/core/choice.ts'
import type { OverlayType } from './options.ts'

/** Hysteresis: the full mesh returns only below this fraction of its limit. */
const SHRINK_RATIO = 0.7
/**
 * How long the mesh must stay too large, or small enough, before the overlay changes. The longer delay outlasts a mass
 * restart.
 */
const GROW_DELAY_MS = 2_000
const SHRINK_DELAY_MS = 30_000

/** The observations on which the choice is based. */
export interface MeshSize {
  /** The node count including this node. Infinite if the view is crowded. */
  nodes: number
  /** The numbers of other nodes that announce a full mesh, and any other overlay. */
  full: number
  sparse: number
}

/** Between the two thresholds, a node follows the majority. */
export class OverlayChoice {
  readonly #bound: number
  #type: OverlayType = 'full-mesh'
  /** Since when the other overlay has been preferable, in monotonic ms. */
  #since: number | undefined

  /** `bound` is the largest full mesh. */
  constructor(bound: number) {
    this.#bound = bound
  }

  choose(size: MeshSize, now: number): OverlayType {
    const wanted = this.#wanted(size)
    if (wanted === this.#type) this.#since = undefined
    else {
      this.#since ??= now
      const wait = wanted === 'full-mesh' ? SHRINK_DELAY_MS : size.sparse > size.full ? 0 : GROW_DELAY_MS
      if (now - this.#since >= wait) {
        this.#type = wanted
        this.#since = undefined
      }
    }
    return this.#type
  }

  /** The latest choice and its reason, for a mesh of `nodes` nodes. */
  explain(nodes: number): Choice<OverlayType> {
    const count =
      nodes === Number.POSITIVE_INFINITY ? 'more nodes than the view holds' : `${nodes} node${nodes === 1 ? '' : 's'}`
    const lower = Math.floor(this.#bound * SHRINK_RATIO)
    const rule = `a full mesh up to ${lower}, HyParView above ${this.#bound}, after a short delay`
    return { chosen: this.#type, reason: `${count}: ${rule}; in between, the overlay that most peers use` }
  }

  #wanted({ nodes, full, sparse }: MeshSize): OverlayType {
    if (nodes > this.#bound) return 'hyparview'
    if (nodes <= this.#bound * SHRINK_RATIO || full === sparse)
      return nodes <= this.#bound * SHRINK_RATIO ? 'full-mesh' : this.#type
    return sparse > full ? 'hyparview' : 'full-mesh'
  }
}
