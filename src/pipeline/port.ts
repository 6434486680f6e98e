/** The interface between pipelines and the node: stage calls, hosting and events. */

import type { Message, RoutingMetadata, TraceContext } from '../../protocols/envelope/message/message.ts'
import type { Context } from '../agent/types.ts'
import type { Cancellable } from '../base/cancellation.ts'
import type { Charges } from '../delivery/core/failure-policy.ts'
import type { StageCallOptions } from '../delivery/requests/outgoing-request.ts'
import type { LostItem, StageFailure } from '../delivery/sender/dead-letters/lost-item.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { ProbeCandidate } from '../routing/core/failure-streak.ts'
import type { OutlierDetector } from '../routing/core/outlier-detector.ts'
import type { Member } from '../routing/core/target-group.ts'

export interface StageCall {
  /** The message's type. */
  type: string
  routing: RoutingMetadata
  /** The parent trace. If omitted, the call starts a new one. */
  trace?: TraceContext | undefined
  /** The item's attempt at this stage, starting at 1. Default 1. */
  attempt?: number | undefined
  signal?: Cancellable | undefined
  /** In ms. */
  timeout?: number | undefined
  /** Fails with `ERR_NOT_JOINED` after the default wait, whatever the timeout. */
  limitsJoin?: boolean | undefined
  stage?: StageCallOptions | undefined
}

interface StageRoute {
  readonly agent: string
  readonly name: string
}

/** A handler of a pipeline's internal agent. The signal aborts when the caller gives up. */
export type PipelineHandler = (message: Message, ctx: Pick<Context, 'signal'>) => Promise<unknown>

export interface PipelinePort {
  /** Rejects with a `MeshError`; aborting `signal` aborts the handler. */
  request(agent: string, data: unknown, call: StageCall): Promise<Message>
  /** While the stage's pool is failing, returns the item's wait for its release. Aborting `signal` rejects it. */
  hold?(
    pipeline: string,
    stage: StageRoute,
    probe: Pick<ProbeCandidate, 'runs' | 'isLast' | 'isOrdered' | 'followers'>,
    signal: Cancellable
  ): Promise<void> | undefined
  /** Counts a call for the stage's pool: as a success, or as a failure of `failedItem`. */
  judge?(pipeline: string, stage: StageRoute, member: Member, began: number, failedItem?: string): void
  /** The judge of the stage's pool. Undefined if it has no worker. */
  poolOf?(pipeline: string, stage: StageRoute): OutlierDetector<object> | undefined
  /** Takes back the crashes that were charged for workers of the agent that are alive. */
  acquit?(agent: string, charges: Charges): void
  /** Whether the worker had fallen silent before a call that it was sent `ms` ago. */
  wasGone?(member: Member, ms: number): boolean
  /** Registers an agent; resolves once the mesh can find it. `close` withdraws it at once, and lets its handlers finish. */
  host(
    agent: string,
    handlers: Record<string, PipelineHandler>,
    wait?: WaitOptions
  ): Promise<{ close(): Promise<void> }>
}

/** The node's dead-letter queue. A stop counts the unreported letters that are only in memory as abandoned. */
export interface LetterStore {
  /** Resolves with the reason if the letter cannot be stored. Never rejects. */
  addItem(item: LostItem, isUnreported: boolean): Promise<string | undefined>
  itemsRead(pipeline: string): void
}

/** The pipeline events of `node.events()`. */
export type PipelineEvent =
  | ({ kind: 'pipeline-dead-letter' } & LostItem)
  | ({ kind: 'pipeline-skipped' } & StageFailure)
  | ({ kind: 'pipeline-stopped'; unfinished: readonly number[] } & StageFailure)
  | { kind: 'pipeline-reconfigured'; pipeline: string; stages: readonly string[] }
