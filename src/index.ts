/** The package's main entry point: `createNode`, the public types, message helpers and errors. */

import './system/assert-node-version.ts'

export { fromCloudEvent, toCloudEvent } from '../protocols/envelope/cloudevents.ts'
export { decode, encode } from '../protocols/envelope/codec.ts'
export { createMessage } from '../protocols/envelope/message/create.ts'
export type {
  Causality,
  Characteristics,
  Delivery,
  DeliveryGuarantee,
  Format,
  Latency,
  Message,
  Ordering,
  Pattern,
  Priority,
  QosRequirements,
  RoutingMetadata,
  SecurityContext,
  TraceContext
} from '../protocols/envelope/message/message.ts'
export { characteristicsOf, messageTypes } from '../protocols/envelope/message/taxonomy.ts'
export { VectorClock, vectorClock } from '../protocols/envelope/message/vector-clock.ts'
export { type ErrorCode, MeshError, RemoteError } from '../protocols/errors.ts'
export type {
  AgentReport,
  CircuitReport,
  ControlReport,
  DeadLetterReport,
  GroupReport,
  HealthReport,
  JobReport,
  LinkReport,
  LogReport,
  MetricReport,
  NodeRates,
  QueueReport,
  SpanReport,
  SubscriptionReport
} from '../protocols/monitoring/messages.ts'
export type { DeclareReply, PositionRecord } from '../protocols/replicated-topics/messages.ts'
export type { Agent } from './agent/agent.ts'
export type {
  ContractHandlers,
  NotificationOf,
  OperationContext,
  OperationHandler
} from './agent/handlers/contract-handlers.ts'
export type { AgentKey, AgentKeys, RevokedKey } from './agent/host/keys.ts'
export type { Placement, PlacementChange, PlacementOptions, RecordedHost } from './agent/placement/types.ts'
export type { GatherOptions, GatherResult } from './agent/sending/gather.ts'
export type { Stored, StoredData, StoredKey, StoredParts } from './agent/stored.ts'
export type {
  AgentHandlers,
  AgentState,
  ChildData,
  ChildOptions,
  ChildResult,
  ChildType,
  CommitOptions,
  Context,
  HandlerOptions,
  HandlerSubscription,
  MailboxOptions,
  Receiver,
  RequestHandler,
  Settled,
  SettledAs,
  StateChange,
  SubscribeHandlerOptions
} from './agent/types.ts'
export type { LimitOptions, Limits } from './base/limits.ts'
export type { Reachability } from './base/ports.ts'
export type { Duration, Size } from './base/units.ts'
export { type KeyValueMachine, keyValue } from './consensus/core/state/key-value.ts'
export type { ApplyContext, StateMachine } from './consensus/core/state/types.ts'
export type { Placed } from './consensus/placement-record.ts'
export type {
  ConsensusGroup,
  ConsensusLock,
  ConsensusOptions,
  ConsensusStatus,
  ControlPlaneStatus,
  Election,
  ElectionAgent,
  KeyValueGroup,
  Leader,
  LockOptions,
  MachineGroup,
  OpenConsensus,
  ProposeResult,
  ReadOptions,
  StopSafety,
  WatchedCommand,
  WatchedValue,
  WatchOptions,
  WatchSnapshot
} from './consensus/types.ts'
export { defineAgent, defineTopic } from './contracts/define.ts'
export type {
  AgentClient,
  AgentContract,
  AgentDescription,
  CallParameters,
  ContractClient,
  ContractEvent,
  DataOf,
  DiscoveryQuery,
  InputOf,
  JobClient,
  JobOperation,
  JobsOf,
  JobTracker,
  JobValueEvent,
  JsonSchema,
  NotificationName,
  NotificationsOf,
  OperationContract,
  OperationDescription,
  RecordOf,
  TopicContract,
  TypedSubscription
} from './contracts/types.ts'
export type { DeadLetter, DeadLetters } from './delivery/sender/dead-letters/dead-letters.ts'
export type { A2aConfig, A2aOptions } from './gateways/a2a/config.ts'
export type { A2aEvent } from './gateways/a2a/events.ts'
export type { Http2Options, Http2PeerOptions } from './gateways/http2/config.ts'
export type { OAuthOptions } from './gateways/http2/oauth/config.ts'
export type { McpCommandServer, McpOptions, McpSessionOptions, McpUrlServer } from './gateways/mcp/config.ts'
export type { McpEvent } from './gateways/mcp/events.ts'
export type { TaskEvent } from './gateways/tasks/types.ts'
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
export type { ErrorClass, StepContext, StepOptions, UsedAmounts } from './messaging/step.ts'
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
export type { JobNotification, SleepOptions, WaitForOptions } from './messaging/wait-options.ts'
export type {
  AgentHostView,
  AgentView,
  GroupMemberView,
  GroupView,
  LatencySummary,
  LinkView,
  MeshSnapshot,
  NodeState,
  NodeView,
  PipelineView,
  TopicView,
  Trace,
  TraceOutcome,
  TraceQuery,
  TraceSummary
} from './monitoring/core/views.ts'
export type {
  DeadLetterPage,
  JobReportPage,
  JobReportQuery,
  MeshDeadLetters,
  MeshJobs,
  MeshObserver,
  MeshTraces
} from './monitoring/types.ts'
export type { NodeConfig, NodeOptions } from './node/config/config.ts'
export type { ObservabilityOptions } from './node/config/observability.ts'
export { createNode } from './node/create.ts'
export type { NodeEvent } from './node/events.ts'
export type { Explanation } from './node/explain/types.ts'
export type { Node, Peer, PeerFilter, StopOptions } from './node/node.ts'
export type { Overlay } from './node/overlay.ts'
export type { OverlayOptions, OverlayType } from './overlay/core/options.ts'
export type { PipelineFeed } from './pipeline/feed.ts'
export type { PipelineOptions, StageOptions } from './pipeline/options.ts'
export type { Pipeline } from './pipeline/pipeline.ts'
export type {
  LogOffset,
  LogProgress,
  PositionName,
  Positions,
  PublishOptions,
  SubscribeFrom,
  SubscribeOptions,
  Subscription
} from './pubsub/common/types.ts'
export type {
  Acquired,
  AcquireOptions,
  RateLimit,
  RateLimitEvent,
  RateLimitOptions,
  RateLimits
} from './rate-limits/types.ts'
export type { AgentChange } from './routing/events.ts'
export type { AgentLocation } from './routing/route-sync.ts'
export type { AccessPolicy } from './security/authorization/access-policy.ts'
export type { AuthorityExplanation } from './security/authorization/core/explain.ts'
export type { Action, Rule } from './security/authorization/core/types.ts'
export type { DelegateHolder, DelegateOptions } from './security/authorization/delegate.ts'
export type { RuleOptions } from './security/authorization/rules.ts'
export type { ProvenMessage } from './security/keys/proof.ts'
export type { BackupResult, DataOptions, DataProgress, WriteFailedEvent } from './storage/types.ts'
export type { Counters } from './telemetry/core/counters.ts'
export type { Logger, LogLevel } from './telemetry/log.ts'
export type { Metric, Sample } from './telemetry/metric.ts'

// Types that the declarations above mention.

export type { Endpoint as DatagramEndpoint } from '../protocols/datagram/messages.ts'
export type { Grant as DelegationGrant, Holder as DelegationHolder } from '../protocols/delegation/messages.ts'
export type { CloudEventShape } from '../protocols/envelope/cloudevents.ts'
export type { MessageAttributes } from '../protocols/envelope/message/create.ts'
export type { Consistency, ExtensionValue, Payload, RetryStrategy } from '../protocols/envelope/message/message.ts'
export type { MessageTypes } from '../protocols/envelope/message/taxonomy.ts'
export type { Comparison as ClockComparison } from '../protocols/envelope/message/vector-clock.ts'
export type { MeshErrorOptions, RemoteErrorShape, RetryAdvice, RetryOptions } from '../protocols/errors.ts'
export type { Lane } from '../protocols/framing/constants.ts'
export type { HostInfo, TicketInfo } from '../protocols/invitations/messages.ts'
export type { SigningAlgorithm } from '../protocols/keys/messages.ts'
export type { PipelineStats } from '../protocols/pipeline/messages.ts'
export type { AdmissionReason } from '../protocols/roles/messages.ts'
export type { AgentEvent } from './agent/events.ts'
export type { CloseOptions, Grouped as GroupSelector, WithOptions } from './agent/types.ts'
export type { Choice } from './base/core/choice.ts'
export type { OverflowStrategy } from './base/core/flow/overflow.ts'
export type { QueueOptions } from './base/core/flow/queue-options.ts'
export type { GateRules } from './base/core/gate-rules.ts'
export type { ProtectionOptions } from './base/core/protection.ts'
export type { PublishPath } from './base/core/topic.ts'
export type { MailboxLimits, RetentionLimits } from './base/limits.ts'
export type { ConnectionTransport } from './base/ports.ts'
export type { CausalEvent } from './causality/driver.ts'
export type { Consistency as ReadConsistency } from './consensus/client/types.ts'
export type { ControlPlanePhase, GroupEvent } from './consensus/events.ts'
export type { ConsensusEvent, RecoveryPhase, RecoveryStatus } from './consensus/replica/types.ts'
export type { SequencerEvent } from './consensus/total-order/sequencer.ts'
export type {
  DeliveryEvent,
  JobsWaitingEvent,
  SchedulerEvent,
  SendersForgottenEvent,
  SequenceResetEvent,
  WaitReason
} from './delivery/events.ts'
export type { LostItem, StageFailure } from './delivery/sender/dead-letters/lost-item.ts'
export type { ErlangConfig, ErlangOptions, ErlangPeerOptions, ErlangTlsOptions } from './gateways/erlang/config.ts'
export type { Http2Config } from './gateways/http2/config.ts'
export type { GossipEvent, MapKind, Replicated as GossipCollection } from './gossip/types.ts'
export type { JobEvent } from './jobs/events.ts'
export type {
  AttemptError,
  BulkJobOptions,
  GetJobOptions,
  JobAttempt,
  JobCounts,
  JobError,
  JobFailureGroup,
  JobFilter,
  JobHold,
  JobLimit,
  JobLimitOptions,
  JobPause,
  JobRecord,
  JobState,
  JobStep,
  Jobs,
  JobTenant,
  JobUndo,
  JobUpdate,
  JobWaitingFor,
  LimitSelector,
  LimitUse,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  PauseOptions,
  RetryJobOptions,
  ScheduledJobOptions,
  ScheduleOptions,
  ScheduleRecord,
  UnreadNotification,
  WatchJobOptions
} from './jobs/types.ts'
export type { LinkEvent } from './links/link-table.ts'
export type { GoneReason, ReconnectionEvent } from './links/resumption/reconnections.ts'
export type { DuplicateIdentityEvent, PeersForgottenEvent } from './membership/types.ts'
export type { LinkFormat } from './messaging/outgoing/data-formats.ts'
export type { MisbehaviourLimits } from './network/core/misbehaviour-tracker.ts'
export type { AdmissionLimits, RelayConfig } from './network/core/options.ts'
export type { Libp2pModules } from './network/modules.ts'
export type { RelayLimitEvent } from './network/relay-notices.ts'
export type { ConnectionConfig, ConnectionOptions } from './node/config/connections.ts'
export type { ObservabilityConfig } from './node/config/observability.ts'
export type { SecurityConfig, SecurityOptions } from './node/config/security.ts'
export type { TracingOptions } from './node/config/tracing.ts'
export type { NodeEventBody } from './node/events.ts'
export type { TransportChoice } from './node/explain/transport.ts'
export type { PublicationExplanation } from './node/explain/types.ts'
export type { Gate } from './node/gate.ts'
export type { ClientServerOptions } from './overlay/core/client-server.ts'
export type { HyParViewOptions } from './overlay/core/hyparview/options.ts'
export type { TreeOptions } from './overlay/core/tree.ts'
export type { OverlayEvent } from './overlay/types.ts'
export type { OnError as StageErrorPolicy } from './pipeline/core/types.ts'
export type { PipelineWaitOptions } from './pipeline/options.ts'
export type { CloseOptions as PipelineCloseOptions } from './pipeline/pipeline.ts'
export type { PipelineEvent } from './pipeline/port.ts'
export type { PipelineSource } from './pipeline/process.ts'
export type { ItemOptions } from './pipeline/submission.ts'
export type { OrderedEvent } from './pubsub/common/ordered-types.ts'
export type {
  PubSubEvent,
  RedirectTarget,
  SubscriptionStats
} from './pubsub/common/types.ts'
export type { Reader as SubscriberExplanation } from './pubsub/core/explain.ts'
export type { QueueDropReason, QueueWaitReason } from './pubsub/core/queue-types.ts'
export type { CircuitEvent } from './routing/core/circuit-breaker.ts'
export type { CandidateExplanation } from './routing/core/explain.ts'
export type { EjectionEvent } from './routing/core/outlier-detector.ts'
export type { PeerEvent } from './routing/events.ts'
export type { AuthorityEvent } from './security/authorization/events.ts'
export type { PolicyRule } from './security/core/policy.ts'
export type { HostEvent, Hosts, Invitation, InviteOptions } from './security/hosts/types.ts'
export type { KeyEvent } from './security/keys/events.ts'
export type { ProtectionEvent } from './security/protection-gate.ts'
export type { CertificateOptions, RevocationListStatus, RoleEvent } from './security/roles/types.ts'
export type { RefusalReason } from './security/sealed/core/refusal.ts'
export type { FormatRules } from './selection/core/format.ts'
export type { Transport } from './selection/core/scenario.ts'
export type { Candidate as TransportCandidate } from './selection/core/selector.ts'
export type { Kind as TrafficKind, PathChange } from './selection/peer-paths.ts'
export type { RestoredEvent, StorageEvent } from './storage/types.ts'
export type { CertificateEvent } from './system/tls/certificates.ts'
export type { Labels as MetricLabels } from './telemetry/metric.ts'
