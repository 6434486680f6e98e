/** Types shared by the consensus client and server. */

/** The result of a proposal. */
export interface ProposalReply {
  /** `<session>.<number>`. */
  readonly id: string
  readonly index: number
  readonly term: number
  readonly value: unknown
  /** The time of the first attempt, in monotonic ms. */
  readonly sentAt: number
}

export interface Wait {
  signal?: AbortSignal | undefined
  /** In ms. */
  timeout?: number | undefined
  /** Set with a default timeout, which starts again whenever a transfer that the call waits for advances. */
  followsProgress?: boolean | undefined
  /** Called at the timeout instead of failing the call, which then waits for its signal. */
  overdue?: (() => void) | undefined
}

/**
 * Why a small call may overtake the node's earlier calls. A lock renewal always does. Opening a session, waiting for a
 * lock and asking for a read index do so only when their link is busy.
 */
export type Urgency = 'renewal' | 'session' | 'unordered'

export type Consistency = 'strong' | 'session' | 'eventual'
