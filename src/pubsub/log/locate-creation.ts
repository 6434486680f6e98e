/** Finds the position that a log had when a peer created a subscription. */

import type { Creation } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock } from '../../base/ports.ts'
import type { PeerClocks } from '../interest/peer-clocks.ts'
import { cutAfter, type LogCut } from './core/log-timeline.ts'
import type { ReadableLog } from './types.ts'

export interface CreationClocks {
  clock: Clock
  peerClocks: Pick<PeerClocks, 'locate'>
}

/** Resolves with undefined if the peer does not answer. */
export async function locateCreation(
  { clock, peerClocks }: CreationClocks,
  log: ReadableLog,
  peer: string,
  pattern: string,
  creation: Creation
): Promise<LogCut | undefined> {
  if (log.topics?.excludes(pattern, 0, log.newest!)) return cutAfter(log.last)
  const cutAt = (time: number): LogCut => log.cutAt?.(time) ?? cutAfter(0)
  // The fetch was delayed by an unknown time, so its age shows only that a log is entirely newer than the subscription.
  const latest = cutAt(clock.monotonic() - creation.age)
  if (latest.after === 0 && latest.timedThrough === 0) return latest
  const time = await new Promise<number | undefined>((located) =>
    peerClocks.locate(peer, creation.time, { located, sequenceAt: (at) => cutAt(at).after })
  )
  if (time === undefined) return undefined
  // The numbers of unwritten entries may be reused.
  const end = await log.end()
  const cut = cutAt(time)
  return { ...cut, after: Math.min(cut.after, end) }
}
