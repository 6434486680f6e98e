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
}

export type Consistency = 'strong' | 'session' | 'eventual'
