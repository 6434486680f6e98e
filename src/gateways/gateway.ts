/** The interface between a node and its gateways. */

import type { Message } from '../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../protocols/errors.ts'
import type { AnyCall, CallProtocol } from '../../protocols/paged-groups/messages.ts'
import type { Agent } from '../agent/agent.ts'
import type { AgentEvent } from '../agent/events.ts'
import type { ExternalSlots } from '../agent/handlers/handler-queue.ts'
import type { AgentHandlers } from '../agent/types.ts'
import type { DecodeBudget } from '../base/decode-budget.ts'
import type { Clock, Gatekeeper } from '../base/ports.ts'
import type { CallChannel, ServeCall } from '../consensus/paged/call-channel.ts'
import type { Discovery } from '../contracts/discovery.ts'
import type { AgentContract, ContractEvent } from '../contracts/types.ts'
import type { DeliveryEvent } from '../delivery/events.ts'
import type { IdempotentActions } from '../delivery/sender/sends/idempotent-actions.ts'
import type { TurnJobs } from '../jobs/turns.ts'
import type { Takeover } from '../jobs/worker/job-worker.ts'
import type { LinkEvent } from '../links/link-table.ts'
import type { Departures } from '../membership/departures.ts'
import type { Origin } from '../messaging/source.ts'
import type { EjectionEvent } from '../routing/core/outlier-detector.ts'
import type { AgentChange } from '../routing/events.ts'
import type { ForeignTable } from '../routing/foreign-hosts.ts'
import type { AgentLocation } from '../routing/route-sync.ts'
import type { Store } from '../storage/types.ts'
import type { CertificateEvent, SharedRevocations } from '../system/tls/certificates.ts'
import type { Metric } from '../telemetry/metric.ts'
import type { A2aEvent } from './a2a/events.ts'
import type { McpEvent } from './mcp/events.ts'
import type { TaskEvent } from './tasks/types.ts'

/** Only a `ready` node should be given traffic. */
export type Readiness = 'starting' | 'joining' | `catching-up: ${string}` | 'ready' | 'draining'

/** What a call depends on: knowing the agents that match these patterns, having any peer, or the control plane. */
export type MeshNeed = readonly string[] | 'peers' | 'voters'

/** Keeps a node that has not joined the mesh from saying that an agent does not exist. */
export interface JoinGate {
  /** Undefined if the call can be served now. Otherwise it waits briefly, and may reject with `ERR_OVERLOADED`. */
  hold(need: MeshNeed): Promise<void> | undefined
  /** Rejects likewise, but at once, unless the node should be given traffic. */
  check(): Promise<void>
}

/** An internal property of a node, for the gateways that the command line opens. */
export const JOIN_GATE = Symbol('join gate')

/** The node services that a gateway can use. */
export interface GatewayComponents {
  /** The replicated jobs as the authenticated outside caller may use them. */
  jobs(caller: string | undefined): TurnJobs
  /** The node's PeerId and label. */
  readonly peer: string
  readonly name: string
  readonly clock: Clock
  /** An unguessable id of letters, digits, `-` and `_`. It is seeded in a simulation. */
  randomId(): string
  readonly store: Store
  /** The mesh's revocation lists, which apply in addition to a gateway's own `crl`. */
  readonly revocations?: SharedRevocations | undefined
  /** The timeout of a request that sets none, in ms. It includes the `maxDuration` that the handler announces. */
  requestTimeout(agent: string, type: string): number
  /** Bounds the decoded size of everything that a gateway reads. */
  readonly decoding: DecodeBudget
  /** Connection admission. Undefined if the network has no external access. */
  readonly gate: Gatekeeper | undefined
  /** Registry of external hosts that local agents can send to. */
  readonly hosts: ForeignTable
  /** Creates an unlisted proxy agent for an external caller, under the caller's authenticated name. */
  proxyAgent(name: string, origin?: Origin): Agent
  /** Registers an agent on this node, like `node.agent()`. With `slots`, jobs start only while one is free. */
  register(agent: string | AgentContract, handlers: AgentHandlers, slots?: ExternalSlots): Promise<Agent>
  /** The error if the access rules forbid an external caller to host this agent at a gateway, by default this one. */
  hostRefusal(caller: string, name: string, gateway?: string): MeshError | undefined
  /** Continues a portable run of a replicated job on this node. See `JobWorker.takeOver`. */
  takeOver(takeover: Takeover): Promise<string | undefined>
  /** Carries the calls of a protocol between gateways. */
  openChannel<Call extends AnyCall>(protocol: CallProtocol<Call>, serve: ServeCall<Call>): CallChannel<Call>
  /** The identity of a message's sender, which no other caller can assume. */
  callerOf(message: Pick<Message, 'source' | 'guarantee'>): string
  /** Finds the contract of an agent that a gateway hosts. */
  readonly discovery: Pick<
    Discovery,
    'catalog' | 'crowded' | 'revision' | 'instancesWithContract' | 'declaredElsewhere' | 'onChange'
  >
  readonly departures: Departures
  readonly actions: IdempotentActions
  /** The agents that external callers can reach. Excludes agents on external hosts. */
  agents(name?: string): Iterable<AgentLocation>
  /** Whether the agent has a placement. It then exists even while `agents()` lists no host. */
  isPlaced(name: string): boolean
  /** Whether all hosts of the agent are reconnecting. Calls to it wait, although `agents()` may list no host. */
  awaitsReturn(name: string): boolean
  /** Future changes to `agents()`. */
  changes(signal: AbortSignal): AsyncIterable<AgentChange>
  emit(
    event:
      | EjectionEvent
      | A2aEvent
      | AgentEvent
      | ContractEvent
      | DeliveryEvent
      | LinkEvent
      | CertificateEvent
      | McpEvent
      | TaskEvent
  ): void
  /** Counts a rejected client or a protocol violation. */
  refused(protocol: string): void
  metrics(): Metric[]
  readiness(): Promise<Readiness>
  readonly joinGate: JoinGate
}

/** Connects the mesh to an external protocol. */
export interface Gateway {
  /** The listen URL after `start`, if the gateway has one. */
  readonly endpoint?: string | undefined
  /** Resolves once clients can connect. A rejection, such as `ERR_LISTEN`, fails the node's start. */
  start(nodeComponents: GatewayComponents): Promise<void>
  /** Whether a client is waiting for a call. */
  readonly busy?: boolean
  /** The number of accepted tasks that `stop` would end unfinished, and that no other gateway would continue. */
  readonly abandoned?: number
  /** Refuses new calls from outside, and resolves when those in flight are answered. The caller bounds the wait. */
  drain?(): Promise<void>
  /** Called before a drain. Briefly lets outside workers reach another gateway, while their agents are still announced. */
  handOver?(): Promise<void> | undefined
  /** Finishes in bounded time, and is safe to call in any state. */
  stop(): Promise<void>
}
