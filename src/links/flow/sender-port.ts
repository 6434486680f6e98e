/** The interfaces that a link's sending half needs from its link and the link table. */

import type { Lane } from '../../../protocols/framing/constants.ts'
import type { Clock } from '../../base/ports.ts'
import type { LinkHandler, LinkSecurity } from '../types.ts'
import type { FlushScheduler } from './flush-scheduler.ts'

/** A batch is sent when it reaches `bytes` or `frames`, or `wait` ms after its first frame. */
export interface BatchLimits {
  readonly bytes: number
  readonly frames: number
  /** With 0, a batch is sent within the current event loop iteration. */
  readonly wait: number
}

export interface SenderOwner {
  readonly clock: Clock
  readonly iteration: FlushScheduler
  readonly limits: {
    /** Bytes that may wait in one link for credit or for the socket. */
    readonly queueBytes: number
    /** For application messages. Default: the largest batch, and no wait. */
    readonly batch?: BatchLimits
  }
  /** The peer's frame size limit, or the local limit if that is unknown. */
  maxFrameOf(peer: string): number
  /** Monotonic time of the last agent traffic on a control lane with the peer, in either direction. */
  controlUsedAt(peer: string): number
}

export interface SenderLink {
  readonly peer: string
  readonly lane: Lane
  readonly handler: Pick<LinkHandler, 'batched' | 'resumable'>
  /** Agent-to-agent protection, if any. */
  readonly security: Pick<LinkSecurity, 'overhead' | 'evidence'> | undefined
  /** The most frames by which the link's receive window has exceeded its minimum. */
  readonly peakGrowth: number
  abort(error: Error): void
  /** Called once each time the link runs out of credit. */
  stalled(): void
}
