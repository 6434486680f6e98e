/** The package's main entry point: `createNode`, the public types, message helpers and errors. */
export {
  type Causality,
  type Characteristics,
  characteristicsOf,
  createMessage,
  type Delivery,
  type DeliveryGuarantee,
  decode,
  encode,
  type Format,
  fromCloudEvent,
  type Latency,
  type Message,
  messageTypes,
  type Ordering,
  type Pattern,
  type Priority,
  type QosRequirements,
  type RoutingMetadata,
  type SecurityContext,
  type TraceContext,
  toCloudEvent,
  VectorClock,
  vectorClock
} from '../protocols/envelope/index.ts'
export { type ErrorCode, MeshError, RemoteError } from '../protocols/errors.ts'
export type { Agent } from './agent/agent.ts'
export type { GatherOptions, GatherResult } from './agent/gather.ts'
export type { AgentKey, AgentKeys, RevokedKey } from './agent/host/keys.ts'
export type { Placement, PlacementChange, PlacementOptions, RecordedHost } from './agent/placement/types.ts'
export type {
  AgentHandlers,
  AgentState,
  Context,
  HandlerOptions,
  MailboxOptions,
  Receiver,
  RequestHandler,
  StateChange
} from './agent/types.ts'
export type { LimitOptions, Limits } from './base/limits.ts'
export type { Reachability } from './base/ports.ts'
export { type KeyValueMachine, keyValue } from './consensus/core/state/key-value.ts'
export type { ApplyContext, StateMachine } from './consensus/core/state/types.ts'
export type { Placed } from './consensus/placement-record.ts'
export type {
  ConsensusGroup,
  ConsensusLock,
  ConsensusOptions,
  ConsensusStatus,
  Election,
  ElectionAgent,
  KeyValueGroup,
  Leader,
  LockOptions,
  MachineGroup,
  OpenConsensus,
  ProposeResult,
  ReadOptions,
  WatchedCommand,
  WatchedValue,
  WatchOptions,
  WatchSnapshot
} from './consensus/types.ts'
export type { DeadLetter, DeadLetters } from './delivery/sender/dead-letters.ts'
export type { Http2Options, Http2PeerOptions } from './gateways/http2/config.ts'
export type { Gossip } from './gossip/api-types.ts'
export type {
  GossipMap,
  GossipMapChange,
  GossipSet,
  GossipSetChange,
  ListenOptions,
  MapOptions,
  Rumour,
  SpreadOptions
} from './gossip/types.ts'
export type {
  GuaranteeOptions,
  MailboxOverflow,
  MessageOptions,
  PublishResult,
  Receipt,
  RequestOptions,
  SendOptions,
  Target,
  WaitOptions
} from './messaging/types.ts'
export type { NodeConfig, NodeOptions } from './node/config/config.ts'
export type { ObservabilityOptions } from './node/config/observability.ts'
export { createNode } from './node/create.ts'
export type { NodeEvent } from './node/events.ts'
export type { Explanation } from './node/explain/types.ts'
export type { Node, Peer, StopOptions } from './node/node.ts'
export type { Overlay } from './node/overlay.ts'
export type { OverlayOptions, OverlayType } from './overlay/core/options.ts'
export type { PipelineFeed } from './pipeline/feed.ts'
export type { PipelineOptions, StageOptions } from './pipeline/options.ts'
export type { Pipeline } from './pipeline/pipeline.ts'
export type {
  LogOffset,
  PublishOptions,
  SubscribeFrom,
  SubscribeOptions,
  Subscription
} from './pubsub/types.ts'
export type { Acquired, AcquireOptions, RateLimit, RateLimitOptions, RateLimits } from './rate-limits/types.ts'
export type { AgentChange } from './routing/events.ts'
export type { AgentLocation } from './routing/route-sync.ts'
export type { AccessPolicy } from './security/authorization/access-policy.ts'
export type { AuthorityExplanation } from './security/authorization/core/explain.ts'
export type { Action, Rule } from './security/authorization/core/types.ts'
export type { DelegateHolder, DelegateOptions } from './security/authorization/delegate.ts'
export type { RuleOptions } from './security/authorization/rules.ts'
export type { ProvenMessage } from './security/keys/proof.ts'
export type { BackupResult, DataOptions, DataProgress } from './storage/types.ts'
export type { Counters } from './telemetry/core/counters.ts'
export type { Logger, LogLevel } from './telemetry/log.ts'
export type { Metric, Sample } from './telemetry/metric.ts'

// Former names, kept for compatibility.

export type {
  /** @deprecated Use `ApplyContext`. */
  ApplyContext as Applying
} from './consensus/core/state/types.ts'
export type {
  /** @deprecated Use `ProposeResult`. */
  ProposeResult as Proposed
} from './consensus/types.ts'
export type {
  /** @deprecated Use `DeadLetter`. */
  DeadLetter as Letter
} from './delivery/sender/dead-letters.ts'
export type {
  /** @deprecated Use `PublishResult`. */
  PublishResult as Evidence
} from './messaging/types.ts'
export type {
  /** @deprecated Use `LogOffset`. */
  LogOffset as LogPlace
} from './pubsub/types.ts'
export type {
  /** @deprecated Use `AccessPolicy`. */
  AccessPolicy as RulesInForce
} from './security/authorization/access-policy.ts'
