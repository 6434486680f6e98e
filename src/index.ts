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
export type { DelegateHolder, DelegateOptions } from './agent/delegate.ts'
export type { GatherOptions, GatherResult } from './agent/gather.ts'
export type {
  AgentHandlers,
  AgentState,
  Context,
  GuaranteeOptions,
  HandlerOptions,
  MailboxOptions,
  MailboxOverflow,
  MessageOptions,
  Receipt,
  Receiver,
  RequestHandler,
  RequestOptions,
  SendOptions,
  StateChange,
  Target,
  WaitOptions
} from './agent/types.ts'
export type { AuthorityExplanation } from './core/authority/explain.ts'
export type { Action, Rule } from './core/authority/types.ts'
export type { Counters } from './core/flow/counters.ts'
export type { OverlayOptions, OverlayType } from './core/overlay/options.ts'
export { type KeyValueMachine, keyValue } from './core/replicated/key-value.ts'
export type { ApplyContext, StateMachine } from './core/replicated/types.ts'
export type { AgentKey, AgentKeys, RevokedKey } from './node/agents/keys.ts'
export type { AccessPolicy } from './node/authority/access-policy.ts'
export type { LimitOptions, Limits, NodeConfig, NodeOptions, RuleOptions } from './node/config/config.ts'
export type { ObservabilityOptions } from './node/config/observability.ts'
export type {
  ConsensusGroup,
  ConsensusLock,
  ConsensusOptions,
  ConsensusStatus,
  Election,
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
} from './node/consensus/types.ts'
export { createNode } from './node/create.ts'
export type { DeadLetter, DeadLetters } from './node/delivery/dead-letters.ts'
export type { AgentChange, NodeEvent } from './node/events.ts'
export type { Explanation } from './node/explain/types.ts'
export type { Gossip } from './node/gossip/api-types.ts'
export type { Http2Options, Http2PeerOptions } from './node/http2/config.ts'
export type { Node, Peer, StopOptions } from './node/node.ts'
export type { Metric, Sample } from './node/observability/metric.ts'
export type { Overlay } from './node/overlay.ts'
export type { PipelineFeed } from './node/pipeline/feed.ts'
export type { PipelineOptions, StageOptions } from './node/pipeline/options.ts'
export type { Pipeline } from './node/pipeline/pipeline.ts'
export type { Placed, Placement, PlacementChange, PlacementOptions, RecordedHost } from './node/placement/types.ts'
export type { AgentLocation } from './node/routing/route-sync.ts'
export type {
  GossipMap,
  GossipMapChange,
  GossipSet,
  GossipSetChange,
  ListenOptions,
  MapOptions,
  Rumour,
  SpreadOptions
} from './runtime/gossip/types.ts'
export type { ProvenMessage } from './runtime/keys/proof.ts'
export type { Reachability } from './runtime/ports.ts'
export type {
  LogOffset,
  PublishOptions,
  PublishResult,
  SubscribeFrom,
  SubscribeOptions,
  Subscription
} from './runtime/pubsub/types.ts'
export type { Acquired, AcquireOptions, RateLimit, RateLimitOptions, RateLimits } from './runtime/rates/types.ts'
export type { BackupResult, DataOptions, DataProgress } from './runtime/storage/types.ts'
export type { Logger, LogLevel } from './runtime/telemetry/log.ts'

// Former names, kept for compatibility.

export type {
  /** @deprecated Use `ApplyContext`. */
  ApplyContext as Applying
} from './core/replicated/types.ts'
export type {
  /** @deprecated Use `AccessPolicy`. */
  AccessPolicy as RulesInForce
} from './node/authority/access-policy.ts'
export type {
  /** @deprecated Use `ProposeResult`. */
  ProposeResult as Proposed
} from './node/consensus/types.ts'
export type {
  /** @deprecated Use `DeadLetter`. */
  DeadLetter as Letter
} from './node/delivery/dead-letters.ts'
export type {
  /** @deprecated Use `LogOffset`. */
  LogOffset as LogPlace,
  /** @deprecated Use `PublishResult`. */
  PublishResult as Evidence
} from './runtime/pubsub/types.ts'
