import type { CrashState } from '../core/crashes.ts'
import { codeOf, isSilence } from '../failures.ts'

/** The state that late binding, cancellation and poison detection keep for each acknowledged message. */
export interface JobState extends CrashState {
  /** Its position in the order of sending, and when it took that position. */
  ticket: number
  since: number
  /** The worker's order mark before the current transmission. */
  previous: number
  suspect: boolean
  cancelled: boolean
  /** The last receiver was lost while the message only waited in its queue. */
  unstarted: boolean
}

/** Enough attempts to outlast the detection of a dead worker, whose keys and pinned messages go nowhere until then. */
const MAX_FREE_ATTEMPTS = 12

/** Whether a failed attempt is not counted, because the message has only waited at a worker that was lost. */
export function onlyWaited(send: JobState & { readonly attempts: number }, error: unknown): boolean {
  if (!send.unstarted || send.attempts > MAX_FREE_ATTEMPTS) return false
  return isSilence(error) || codeOf(error) === 'ERR_CIRCUIT_OPEN' || codeOf(error) === 'ERR_PEER_UNREACHABLE'
}
