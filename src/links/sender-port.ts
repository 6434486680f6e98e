import type { Lane } from '../../protocols/framing/constants.ts'
import type { Clock } from '../base/ports.ts'
import type { FlushScheduler } from './flush-scheduler.ts'
import type { LinkSecurity } from './types.ts'

/** What sending needs of the table of links. */
export interface SenderOwner {
  readonly clock: Clock
  readonly turn: FlushScheduler
  readonly limits: {
    /** Bytes that may wait in one link for credit or for the socket. */
    readonly queueBytes: number
  }
  /** Bytes of a frame that the peer is known, or else assumed, to take. */
  maxFrameOf(peer: string): number
  /** Monotonic ms when what an agent sent or answered last passed on a control lane with the peer, either way. */
  controlUsedAt(peer: string): number
}

/** What sending needs of its link. */
export interface SenderLink {
  readonly peer: string
  readonly lane: Lane
  /** What protects its messages; undefined: what protects those of their hosts. */
  readonly security: Pick<LinkSecurity, 'overhead' | 'evidence'> | undefined
  abort(error: Error): void
  /** The peer does not take what waits for it: said once a stall. */
  stalled(): void
}
