/** Measures a link's bandwidth by timing a transfer of padding. */

import { Kind } from '../../protocols/framing/constants.ts'
import type { StreamLink } from './link.ts'

/** Non-uniform, to resist compression in transit. */
const PADDING = new Uint8Array(32_768).map((_, i) => (i * i * 31) >> 7)

/**
 * Sends `bytes` to warm up the path, then resolves with the ms that as many more take. Rejects with `ERR_LINK_CLOSED`.
 */
export async function probeBandwidth(link: StreamLink, bytes: number): Promise<number> {
  const half = (): Promise<number> => {
    for (let left = bytes; left > 0; left -= PADDING.length) {
      link.sendInOrder(Kind.padding, PADDING.subarray(0, left))
    }
    return link.echo(true)
  }
  const [before, all] = await Promise.all([half(), half()])
  return all - before
}
