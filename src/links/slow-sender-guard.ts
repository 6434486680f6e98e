/** Bounds the memory of frames that take long to arrive. */

import { MeshError } from '../../protocols/errors.ts'
import type { StreamLink } from './link.ts'

/** The limits for one peer and for all, in frames of the largest size. */
const PEER_FRAMES = 4
const TOTAL_FRAMES = 16

/**
 * Returns the links to abort. A frame is slow once it has been incomplete for `readTimeout`, and its bytes are then
 * charged to its peer. Beyond a limit, the frames that have arrived at the lowest rate go first. So a peer that trickles
 * loses its memory to any peer that makes better use of it.
 */
export function slowSenders(
  links: readonly StreamLink[],
  now: number,
  { maxFrame, readTimeout }: { readonly maxFrame: number; readonly readTimeout: number }
): [StreamLink, MeshError][] {
  const slow = links.filter(
    ({ held, progress, isSuspended }) => held > 0 && !isSuspended && now - progress.frameBeganAt > readTimeout
  )
  const aborted: [StreamLink, MeshError][] = []
  const byPeer = new Map<string, number>()
  let total = 0
  for (const link of slow.sort((a, b) => b.progress.receiveRate(now) - a.progress.receiveRate(now))) {
    const { peer, held } = link
    const ofPeer = (byPeer.get(peer) ?? 0) + held
    if (ofPeer <= PEER_FRAMES * maxFrame && total + held <= TOTAL_FRAMES * maxFrame) {
      byPeer.set(peer, ofPeer)
      total += held
    } else {
      const message = `Too many large frames are arriving slowly, so one from ${peer} was dropped after ${held} bytes.`
      aborted.push([link, new MeshError('ERR_LIMIT', message)])
    }
  }
  return aborted
}
