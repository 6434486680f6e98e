/** The public interface of `node.observe()`. Every value is plain JSON, and text in it comes from other nodes. */

import type { DeadLetterReport, JobReport } from '../../protocols/monitoring/messages.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { MeshSnapshot, Trace, TraceQuery, TraceSummary } from './core/views.ts'

export type * from './core/views.ts'

/**
 * A live view of the whole mesh. Nodes send reports only while an observer is open. Asynchronous calls time out after
 * 5,000 ms by default, and reject with `ERR_STOPPED` once the observer is closed.
 *
 * @example
 * await using observer = await node.observe()
 * for (const { name, state } of observer.snapshot().nodes) console.log(name, state)
 */
export interface MeshObserver extends AsyncDisposable {
  /** The current state. The same object is returned until something changes, so do not modify it. */
  snapshot(): MeshSnapshot
  /**
   * Calls `listener` after the snapshot or the traces change, at most every 250 ms. Returns a function that ends this.
   */
  onChange(listener: () => void): () => void
  readonly traces: MeshTraces
  readonly jobs: MeshJobs
  readonly deadLetters: MeshDeadLetters
  /** Stops the reports. Safe to call twice. */
  close(): Promise<void>
}

/** The recent traces of the mesh. */
export interface MeshTraces {
  /** Lists the traces that this observer has received, newest first. The default `limit` is 100. */
  list(query?: TraceQuery): TraceSummary[]
  /**
   * Collects a trace from the buffers of all nodes. The id may also be the UUID of one of its messages, without hyphens.
   * Resolves with undefined if no node has it. Rejects with `ERR_CONFIG`.
   */
  get(traceId: string, options?: WaitOptions): Promise<Trace | undefined>
}

/** The running and scheduled jobs of all nodes. Replicated jobs are left out: use `node.jobs` for those. */
export interface MeshJobs {
  /** Lists running jobs, oldest first, or scheduled jobs, earliest first. Rejects with `ERR_CONFIG`. */
  list(query: JobReportQuery, options?: WaitOptions): Promise<JobReportPage>
}

export interface JobReportQuery {
  state: JobReport['state']
  agent?: string | undefined
  id?: string | undefined
  /** The default is 100, and the highest is 1,000. */
  limit?: number | undefined
}

export interface JobReportPage {
  jobs: JobReport[]
  /** True if more jobs may match: the limit was reached, or a node searched only part of its jobs. */
  more: boolean
  /** The nodes that could not be asked. */
  unreachable: string[]
}

/** The dead letters of all nodes. Under access rules each call needs the `admin` permission on the node. */
export interface MeshDeadLetters {
  /** Lists the newest dead letters, newest first. The default `limit` is 100, and the highest is 1,000. */
  list(
    query?: { peer?: string | undefined; agent?: string | undefined; limit?: number | undefined },
    options?: WaitOptions
  ): Promise<DeadLetterPage>
  /**
   * Sends a dead letter again from the node that keeps it. Resolves with `'delivered'`, or with `'pending'` if the
   * message is still pending after two seconds. Rejects like `node.deadLetters.replay()`, or with `ERR_FORBIDDEN`.
   */
  replay(peer: string, id: string, options?: WaitOptions): Promise<'delivered' | 'pending'>
  /** Deletes a dead letter. Rejects with `ERR_NO_SUCH_LETTER` or `ERR_FORBIDDEN`. */
  drop(peer: string, id: string, options?: WaitOptions): Promise<void>
}

export interface DeadLetterPage {
  letters: DeadLetterReport[]
  /** The number of matching dead letters on the nodes that answered. */
  total: number
  /** The nodes that could not be asked. */
  unreachable: string[]
}
