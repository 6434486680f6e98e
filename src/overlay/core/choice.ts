import type { Choice } from '../../base/core/choice.ts'
import type { OverlayType } from './options.ts'

/** A full mesh comes back below this share of its bound, so that one node's coming and going moves nothing. */
const CALM = 0.7
/** ms for which a mesh has to be too large, or small enough again, before its overlay changes. Guesses: a start, and a restart of many. */
const GROWN = 2_000
const SHRUNK = 30_000

/** What a node sees of the mesh that its overlay follows from. */
export interface MeshSize {
  /** Nodes, this one included; infinite where they are more than the view holds. */
  nodes: number
  /** Others that say they have a full mesh, and that they have another overlay. */
  full: number
  sparse: number
}

/** Full mesh for the few, HyParView for the many. Between the bounds a node does as the others do. */
export class OverlayChoice {
  readonly #bound: number
  #type: OverlayType = 'full-mesh'
  /** Monotonic ms since when the other would be right. */
  #since: number | undefined

  /** `bound`: nodes up to which each is connected with each. */
  constructor(bound: number) {
    this.#bound = bound
  }

  choose(size: MeshSize, now: number): OverlayType {
    const wanted = this.#wanted(size)
    if (wanted === this.#type) this.#since = undefined
    else {
      this.#since ??= now
      const wait = wanted === 'full-mesh' ? SHRUNK : size.sparse > size.full ? 0 : GROWN
      if (now - this.#since >= wait) {
        this.#type = wanted
        this.#since = undefined
      }
    }
    return this.#type
  }

  /** What `choose` said last, and why, of a mesh of so many nodes. */
  explain(nodes: number): Choice<OverlayType> {
    const count =
      nodes === Number.POSITIVE_INFINITY ? 'more nodes than the view holds' : `${nodes} node${nodes === 1 ? '' : 's'}`
    const calm = Math.floor(this.#bound * CALM)
    const rule = `a full mesh up to ${calm}, HyParView above ${this.#bound}, once that has lasted`
    return { chosen: this.#type, reason: `${count}: ${rule}; between them what the others have` }
  }

  #wanted({ nodes, full, sparse }: MeshSize): OverlayType {
    if (nodes > this.#bound) return 'hyparview'
    if (nodes <= this.#bound * CALM || full === sparse) return nodes <= this.#bound * CALM ? 'full-mesh' : this.#type
    return sparse > full ? 'hyparview' : 'full-mesh'
  }
}
