/** The internal interface of the jobs that are turns of a gateway's tasks. */

import type { JobRecord, JobState, Jobs, ListJobsOptions } from './types.ts'

export interface TurnRecord extends JobRecord {
  readonly subject?: string | undefined
  readonly note?: Uint8Array | undefined
  /** Whether `error` is retryable. Not set in a list. */
  readonly retryable?: boolean | undefined
}

export interface TurnQuery {
  /** Asks for the parts with a higher sequence number. */
  readonly after: number
  /** Waits up to 5 s for a new part or another state than this one, and outlasts an outage of the control plane. */
  readonly seen?: JobState | undefined
  /** Asks for the note and subject. Otherwise the record has the latest part as its `progress`. */
  readonly note: boolean
  readonly signal?: AbortSignal | undefined
}

export interface TurnPage {
  readonly record: TurnRecord
  /** The next parts, up to a size limit. */
  readonly parts: readonly { readonly sequence: number; readonly attempt: number; readonly data: unknown }[]
  /** The sequence number of the latest part. */
  readonly last: number
}

export interface TurnJobs extends Jobs {
  /** Whether this node knows of a voter. */
  readonly hasControlPlane: boolean
  readTurn(agent: string, id: string, query: TurnQuery): Promise<TurnPage | undefined>
  /** Yields at least the turns of that submitter, newest first, with their subjects. */
  listTurns(submitter: string, options: ListJobsOptions): AsyncIterable<TurnRecord>
  /** Rejects with `ERR_NO_CONSENSUS` within 2 s if the mesh has no control plane. */
  requireControlPlane(): Promise<void>
}
