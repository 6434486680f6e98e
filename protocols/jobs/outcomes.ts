/** What a worker reports about the jobs that it has not finished. */

import type { Hello } from '../framing/messages.ts'

/** The entry of `Hello.features` by which a sender announces that it understands `ERR_INTERRUPTED`. */
export const INTERRUPTIONS_FEATURE = 'interruptions'

export function supportsInterruptions(hello: Hello | undefined): boolean {
  return Array.isArray(hello?.features) && hello.features.includes(INTERRUPTIONS_FEATURE)
}
