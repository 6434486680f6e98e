import type { Message, RoutingMetadata, TraceContext } from '../../protocols/envelope/message.ts'
import type { Cancellable } from '../base/cancellation.ts'
import type { LostItem, StageFailure } from '../delivery/sender/lost-item.ts'
import type { WaitOptions } from './wait.ts'

export interface StageCall {
  /** The message's type. */
  type: string
  routing: RoutingMetadata
  /** What it goes on with. Left out: the call begins a trace. */
  trace?: TraceContext | undefined
  /** Of this item at this stage, from 1 on. Default 1. */
  attempt?: number | undefined
  signal?: Cancellable | undefined
  /** ms. */
  timeout?: number | undefined
}

/** What the hidden agent of a pipeline answers with; the signal is aborted when nobody waits any more. */
export type PipelineHandler = (message: Message, ctx: { readonly signal: AbortSignal }) => Promise<unknown>

/** All that pipelines need of the node. */
export interface PipelinePort {
  /** Rejects with a `MeshError`; aborting `signal` aborts the handler. */
  request(agent: string, data: unknown, call: StageCall): Promise<Message>
  /** Registers an agent; resolves once the mesh can find it. */
  host(
    agent: string,
    handlers: Record<string, PipelineHandler>,
    wait?: WaitOptions
  ): Promise<{ close(): Promise<void> }>
}

/** What `node.events()` tells of pipelines. */
export type PipelineEvent =
  | ({ kind: 'pipeline-dead-letter' } & LostItem)
  | ({ kind: 'pipeline-skipped' } & StageFailure)
  | ({ kind: 'pipeline-stopped'; unfinished: readonly number[] } & StageFailure)
  | { kind: 'pipeline-reconfigured'; pipeline: string; stages: readonly string[] }
