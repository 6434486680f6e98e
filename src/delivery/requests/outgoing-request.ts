import type { MeshError } from '../../../protocols/errors.ts'
import type { Cancellable } from '../../base/cancellation.ts'
import type { Clock } from '../../base/ports.ts'
import type { OptionalTransports } from '../../datagram/types.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { LocalBus } from '../../messaging/local-bus.ts'
import type { MessageBuilder, MessageOverrides } from '../../messaging/message-builder.ts'
import type { PartReader } from '../../messaging/part-reader.ts'
import type { RequestResponse } from '../../messaging/request-response.ts'
import type { SentLog } from '../../messaging/sent-log.ts'
import type { Serve } from '../../messaging/served-call.ts'
import type { Template } from '../../messaging/templates.ts'
import type { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Router } from '../../routing/core/router.ts'
import type { ForeignTable } from '../../routing/foreign-hosts.ts'
import type { Resolver } from '../../routing/resolver.ts'
import type { PathMonitor } from '../../selection/path-monitor.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
import type { Tracer } from '../../telemetry/types.ts'
import type { JobPools } from '../sender/job-pools.ts'

/** What is needed to ask an agent, here or elsewhere. */
export interface CallerComponents {
  self: string
  clock: Clock
  links: LinkTable
  roads: OptionalTransports
  router: Router
  resolver: Resolver
  messageBuilder: MessageBuilder
  requests: RequestResponse
  bus: LocalBus
  serve: Serve
  foreign: ForeignTable
  paths: Pick<PathMonitor, 'transport' | 'isRealTime'>
  sent: Pick<SentLog, 'asked'>
  pools: JobPools
  tracer?: Pick<Tracer, 'failed'> | undefined
  /** What becomes of them, as those who ask see it. */
  asked: OperationStats
}

/** What a caller says of one call. */
export interface CallOptions {
  overrides: MessageOverrides | undefined
  constraints: RouteConstraints | undefined
  /** ms; undefined: no deadline. */
  timeout: number | undefined
  signal: Cancellable | undefined
  /** May run on another member although it was transmitted to one. */
  idempotent: boolean
  /** The node's own call, which `explain` and the metrics leave out. */
  internal?: boolean
}

/** The same of a call by an agent, which may want a stream. */
export interface AgentCallOptions extends CallOptions {
  signal: AbortSignal | undefined
}

/** What is asked, whoever is to answer. */
export interface OutgoingRequest {
  readonly template: Template
  readonly data: unknown
  readonly options: CallOptions
  /** Monotonic ms. */
  readonly deadline: number | undefined
  /** Whether a stream is to answer. */
  readonly stream: boolean
  /** From 1 on; those aside that found no room. */
  readonly attempt: number
  /** What its `OperationStats` is to be given at its end. */
  readonly began: number
  /** Who had no room for it. */
  readonly refusals?: RefusedHosts | undefined
  /** Its position in the order of sending, and the monotonic ms at which it was made. */
  readonly ticket: number
  readonly since: number
  /** The last worker returned it unstarted. */
  readonly returned?: boolean
}

/** One call on its way, wherever it is answered. */
export interface OpenCall {
  /** Where it asked for a stream. */
  readonly reader: PartReader | undefined
  /** What was asked, as it was then: another attempt asks the same. */
  readonly data: unknown
  /** False while it certainly has not left this node. */
  readonly transmitted: boolean
  /** Whether the handler has started. Undefined if that is unknown. */
  readonly started: boolean | undefined
  cancel(reason: MeshError): void
}

/** What a message says of itself from the second attempt on, for its handler's `ctx.attempt`. */
export function attempted(overrides: MessageOverrides | undefined, attempt: number): MessageOverrides | undefined {
  if (attempt === 1) return overrides
  const { id, time, parent, extra } = overrides ?? { id: undefined, parent: undefined, extra: undefined }
  return { id, time, parent, extra: { ...extra, extensions: { ...extra?.extensions, attempt } } }
}

/** The request's own stream of data, where it has one. */
export function streamOf(data: unknown): AsyncIterable<unknown> | undefined {
  return typeof data === 'object' && data !== null && Symbol.asyncIterator in data
    ? (data as AsyncIterable<unknown>)
    : undefined
}

/**
 * On a stream that is its reader's alone: nobody else holds its elements, and it breaks with its call. An agent of this node
 * reads it as it is.
 */
export const UNSHARED: unique symbol = Symbol('unshared')

export function isUnshared(source: AsyncIterable<unknown>): boolean {
  return UNSHARED in source
}

/** Tells a source that nobody reads on, whatever it is waiting for and whatever it makes of that. */
export function leave(items: AsyncIterator<unknown>): void {
  const left = async (): Promise<unknown> => items.return?.()
  left().catch(() => {})
}
