import { Kind } from '../../protocols/framing/constants.ts'
import type { StreamLink } from './link.ts'

/** Nothing that could be compressed on the way. */
const PADDING = new Uint8Array(32_768).map((_, i) => (i * i * 31) >> 7)

/**
 * Resolves with the ms that so many bytes take which mean nothing, once as many before them have brought the way up to its pace.
 * Rejects with `ERR_LINK_CLOSED`.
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
