import type { CrashState } from '../../core/delivery/crashes.ts'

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
