/** Types and helpers shared by local and remote outgoing requests. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Cancellable } from '../../base/cancellation.ts'
import type { Host } from '../../base/ports.ts'
import type { PartReader } from '../../messaging/calls/part-reader.ts'
import type { RequestResponse } from '../../messaging/calls/request-response.ts'
import type { Serve } from '../../messaging/calls/served-call.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { MessageOverrides } from '../../messaging/outgoing/message-builder.ts'
import type { SentLog } from '../../messaging/outgoing/sent-log.ts'
import type { TransferReport } from '../../messaging/transmission.ts'
import type { RefusedHosts } from '../../routing/core/refused-hosts.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { OperationStats } from '../../telemetry/core/operation-stats.ts'
import type { Charges } from '../core/failure-policy.ts'
import type { SendingComponents } from '../sender/sends/send-policy.ts'
import type { RequestBody } from './request-body.ts'

export interface CallerComponents extends SendingComponents {
  host: Pick<Host, 'relayLimitOf'>
  requests: RequestResponse
  serve: Serve
  sent: SentLog
  /** When a name lost its last instance, in monotonic ms. */
  vacatedAt: (name: string) => number | undefined
  /** Client-side request metrics. */
  asked: OperationStats
}

export interface CallOptions {
  overrides: MessageOverrides | undefined
  constraints: RouteConstraints | undefined
  /** In ms. Undefined means the default timeout for a request, and no deadline for a stream. */
  timeout: number | undefined
  signal: Cancellable | undefined
  /** Allows a retry even if the request may have reached a member. */
  idempotent: boolean
  /** The node's own call, which `explain` and the metrics leave out. */
  internal?: boolean
  /** The timeout does not apply to the wait for the join, which has its default limit. */
  limitsJoin?: boolean | undefined
  stage?: StageCallOptions | undefined
}

/** Makes a request the call of a pipeline stage. Like an accepted message, it then waits for an absent worker. */
export interface StageCallOptions {
  /** The nodes whose handler has failed the item. */
  readonly failedOn: readonly string[]
  /** See `Charges`. */
  readonly lastOn?: string | undefined
  /** The stage has answered before, so a missing handler is not a mistake in the pipeline. */
  readonly established: boolean
  /** The pipeline repeats a call that has lost its worker. */
  readonly isRepeatable?: boolean
  /** Reports the worker of each attempt. */
  sentTo(member: Member): void
}

/** An agent's call needs a real `AbortSignal`, because streams combine it with their own. */
export interface AgentCallOptions extends CallOptions {
  signal: AbortSignal | undefined
}

/** A request's state across attempts. */
export interface OutgoingRequest {
  readonly template: Template
  /** Undefined if the request has a `body`. */
  readonly data: unknown
  readonly body: RequestBody | undefined
  readonly options: CallOptions
  /** In ms from `since`. A default timeout grows when an instance announces a longer `maxDuration`. */
  timeout: number | undefined
  /** Monotonic ms. */
  deadline: number | undefined
  /** How long it has waited for a host of a placed agent, in ms. */
  hostWait?: number
  /** Whether the caller expects a stream of replies. */
  readonly stream: boolean
  /** Counts from 1, excluding the attempts that certainly did not start. */
  readonly attempt: number
  /** The start token for the request metrics. */
  readonly began: number
  /** The nodes that rejected it for capacity. */
  readonly refusals?: RefusedHosts | undefined
  /** The nodes whose contract has rejected its data, once for each rejection. */
  readonly rejectedBy?: readonly string[]
  /** The peers to which it has lost its link. They may be dead but still listed, so it tries the others first. */
  readonly lostOn?: readonly string[]
  /** Its position in the order of sending, and the monotonic ms at which it was made. */
  readonly ticket: number
  readonly since: number
  /** What the next attempt needs first, and the error that made it wait. */
  readonly waitsFor?: 'offer' | 'handler' | 'worker' | 'host' | 'link' | undefined
  readonly error?: unknown
  /** It has waited for an offer. One offer may release more requests than a link's send queue holds. */
  readonly backlogged?: boolean
  /** `data` is a private copy. */
  readonly copied?: boolean
  /** Consecutive attempts that found no worker, and those that found no handler. */
  readonly misses?: number
  readonly lacking?: number
  readonly charges?: Charges
}

/** One attempt in flight, local or remote. */
export interface OpenCall {
  /** Set if the caller expects a stream. */
  readonly reader: PartReader | undefined
  /** The data as it was sent, for retries. */
  readonly data: unknown
  /** False only if the request has certainly not left this node. */
  readonly transmitted: boolean
  /** Whether the handler has started. Undefined if that is unknown. */
  readonly started: boolean | undefined
  /** Whether it has waited for the network. A retry then gets the whole default timeout again. */
  readonly wasDelayed?: boolean
  /** The ms that are left of a default `timeout`, if the network has held the call up. */
  timeLeft(timeout: number, now: number): number
  /** How far an unfinished transfer has come. */
  report(): TransferReport | undefined
  cancel(reason: MeshError): void
}

/** Adds the attempt number to a retry, for the handler's `ctx.attempt`. */
export function attempted(overrides: MessageOverrides | undefined, attempt: number): MessageOverrides | undefined {
  if (attempt === 1) return overrides
  const { id, time, parent, extra } = overrides ?? { id: undefined, parent: undefined, extra: undefined }
  return { id, time, parent, extra: { ...extra, extensions: { ...extra?.extensions, attempt } } }
}
