/** What a worker reports about the jobs that it has not finished. */

import type { Hello } from '../framing/messages.ts'

/** The entry of `Hello.features` by which a sender announces that it understands `ERR_INTERRUPTED`. */
export const INTERRUPTIONS_FEATURE = 'interruptions'

/** What the sender knew about an attempt when it ended. */
export type RunState =
  /** The job never left this node. */
  | 'unsent'
  /** The job was sent, and the worker has reported nothing. */
  | 'sent'
  /** The job was sent to a worker that reports nothing but the outcome. */
  | 'unreported'
  | 'queued'
  | 'running'
  /** The worker has withdrawn its start report. */
  | 'stopped'

export function supportsInterruptions(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(INTERRUPTIONS_FEATURE)
}
