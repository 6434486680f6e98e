import type { AgentEvent } from '../agent/events.ts'
import type { Reachability } from '../base/ports.ts'
import type { CausalEvent } from '../causality/driver.ts'
import type { GroupEvent } from '../consensus/events.ts'
import type { SequencerEvent } from '../consensus/total-order/sequencer.ts'
import type { ContractEvent } from '../contracts/types.ts'
import type { DeliveryEvent } from '../delivery/events.ts'
import type { A2aEvent } from '../gateways/a2a/events.ts'
import type { McpEvent } from '../gateways/mcp/events.ts'
import type { TaskEvent } from '../gateways/tasks/types.ts'
import type { GossipEvent } from '../gossip/types.ts'
import type { JobEvent } from '../jobs/events.ts'
import type { LinkEvent } from '../links/link-table.ts'
import type { DuplicateIdentityEvent, PeersForgottenEvent } from '../membership/types.ts'
import type { RelayLimitEvent } from '../network/relay-notices.ts'
import type { OverlayEvent } from '../overlay/types.ts'
import type { PipelineEvent } from '../pipeline/port.ts'
import type { PubSubEvent } from '../pubsub/common/types.ts'
import type { RateLimitEvent } from '../rate-limits/types.ts'
import type { CircuitEvent } from '../routing/core/circuit-breaker.ts'
import type { EjectionEvent } from '../routing/core/outlier-detector.ts'
import type { AgentChange, PeerEvent } from '../routing/events.ts'
import type { AuthorityEvent } from '../security/authorization/events.ts'
import type { HostEvent } from '../security/hosts/types.ts'
import type { KeyEvent } from '../security/keys/events.ts'
import type { ProtectionEvent } from '../security/protection-gate.ts'
import type { RoleEvent } from '../security/roles/types.ts'
import type { PathChange } from '../selection/peer-paths.ts'
import type { RestoredEvent, StorageEvent, WriteFailedEvent } from '../storage/types.ts'
import type { CertificateEvent } from '../system/tls/certificates.ts'

/** An event from `node.events()`, distinguished by `kind`. `at` is its time in ms since the Unix epoch. */
export type NodeEvent = { at: number } & NodeEventBody

export type NodeEventBody =
  | PeerEvent
  /** With `nat`: the addresses at which peers could dial this node. If there are none, it is reached through relays. */
  | ({ kind: 'reachability' } & Reachability)
  /** No bootstrap address could be reached; the node keeps trying. */
  | { kind: 'bootstrap-failed'; code: string; message: string }
  /** The control socket could not be opened, so `phoenix` commands cannot reach this node. */
  | { kind: 'control-unavailable'; code: string; message: string }
  /** Spans could not be exported. Emitted again only after an export has succeeded. */
  | { kind: 'trace-export-failed'; message: string }
  | AgentChange
  | AgentEvent
  | ContractEvent
  | A2aEvent
  | DeliveryEvent
  | ProtectionEvent
  | DuplicateIdentityEvent
  | PeersForgottenEvent
  | WriteFailedEvent
  | JobEvent
  | LinkEvent
  | OverlayEvent
  | RelayLimitEvent
  /** A message was delivered without a causal dependency that did not arrive in time. */
  | CausalEvent
  | SequencerEvent
  | CircuitEvent
  | EjectionEvent
  | PathChange
  | PubSubEvent
  | GossipEvent
  | PipelineEvent
  | RateLimitEvent
  | StorageEvent
  | RestoredEvent
  | CertificateEvent
  | McpEvent
  | TaskEvent
  | GroupEvent
  | AuthorityEvent
  | RoleEvent
  | HostEvent
  | KeyEvent

export function isAgentChange(event: NodeEvent): event is AgentChange & { at: number } {
  return event.kind === 'agent-up' || event.kind === 'agent-down' || event.kind === 'agent-moved'
}
