/** The receiving side of compact batches on links. */

import { expansionOf, isCompact } from '../../../protocols/publish-subscribe/batch.ts'
import type { HeadTable } from '../../../protocols/publish-subscribe/head-slots.ts'
import type { Link } from '../../links/types.ts'

/** Keeps the heads that each link has defined, and makes link credit count the expanded size of a frame. */
export class CompactFrames {
  readonly #links = new WeakMap<Link, { readonly heads: HeadTable; expansion: number }>()

  /**
   * Must be called before the batch of a frame is read. Returns the heads to read it with. Throws `ERR_MALFORMED` or
   * `ERR_PROTOCOL`.
   */
  admit(link: Link, batch: Uint8Array): HeadTable | undefined {
    if (!isCompact(batch)) return undefined
    const expansion = expansionOf(batch)
    link.expanded(expansion)
    let state = this.#links.get(link)
    if (state === undefined) this.#links.set(link, (state = { heads: [], expansion: 0 }))
    state.expansion += expansion
    return state.heads
  }

  /** Returns the expansion that the link was charged since the last call. */
  takeExpansion(link: Link): number {
    const state = this.#links.get(link)
    if (state === undefined) return 0
    const { expansion } = state
    state.expansion = 0
    return expansion
  }
}
