/** Bounds the memory that links keep for peers that are away or do not acknowledge. */

import { MeshError } from '../../../protocols/errors.ts'
import { overBudget } from '../core/kept-budget.ts'
import type { Reconnections } from './reconnections.ts'
import type { ResumableChannel } from './resumable-channel.ts'

/** The limit for all such peers together. */
const MAX_KEPT_BYTES = 256 * 2 ** 20
/** The charge for a link's own state, so that empty links are bounded too. */
const LINK_BYTES = 16_384

interface KeepingLink {
  readonly peer: string
  readonly kept: number
  readonly isSuspended: boolean
  readonly resumable: Pick<ResumableChannel, 'unansweredSweeps'> | undefined
  abort(error: Error): void
}

/** The peers with the most bytes lose their links. A connected link counts after `maxSweeps` without an acknowledgement. */
export function limitKeptBytes(
  links: readonly KeepingLink[],
  reconnections: Pick<Reconnections, 'gone'>,
  maxSweeps: number
): void {
  const charged = links.filter((link) => link.isSuspended || (link.resumable?.unansweredSweeps ?? 0) > maxSweeps)
  if (charged.length === 0) return
  const byPeer = new Map<string, number>()
  for (const { peer, kept } of charged) byPeer.set(peer, (byPeer.get(peer) ?? 0) + LINK_BYTES + kept)
  for (const peer of overBudget(byPeer, MAX_KEPT_BYTES)) {
    reconnections.gone(peer, 'limit')
    const error = new MeshError('ERR_LIMIT', `${peer} does not acknowledge the data that it receives.`)
    for (const link of charged) if (link.peer === peer) link.abort(error)
  }
}
