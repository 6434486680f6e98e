/** The receiving side of compact batches on links. */

import { expansionOf, isCompact } from '../../../protocols/publish-subscribe/batch.ts'
import { joinPieces, piecesOf } from '../../../protocols/publish-subscribe/compact-frame.ts'
import type { HeadTable, LinkHeads } from '../../../protocols/publish-subscribe/head-slots.ts'
import type { Link } from '../../links/types.ts'

/** Keeps the heads that each link has defined, and makes link credit count the expanded size of a frame. */
export class CompactFrames {
  readonly #links = new WeakMap<Link, LinkHeads & { expansion: number }>()

  /**
   * Must be called before the batch of a frame is read. Returns the heads to read it with. Throws `ERR_MALFORMED` or
   * `ERR_PROTOCOL`.
   */
  admit(link: Link, batch: Uint8Array): HeadTable | undefined {
    return isCompact(batch) ? this.#charge(link, batch).batches : undefined
  }

  /** Returns the body of the frame that a `compact` frame wraps. Throws like `admit`. */
  unwrap(link: Link, body: Uint8Array): Uint8Array {
    const pieces = piecesOf(body)
    return joinPieces(pieces, this.#charge(link, pieces).wrapped)
  }

  #charge(link: Link, batch: Uint8Array): LinkHeads {
    const expansion = expansionOf(batch)
    link.expanded(expansion)
    let state = this.#links.get(link)
    if (state === undefined) this.#links.set(link, (state = { batches: [], wrapped: [], expansion: 0 }))
    state.expansion += expansion
    return state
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
