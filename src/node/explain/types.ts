import type { Characteristics } from '../../../protocols/envelope/message/message.ts'
import type { Lane } from '../../../protocols/framing/constants.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { PublishPath } from '../../base/core/topic.ts'
import type { Clock } from '../../base/ports.ts'
import type { LinkTable } from '../../links/link-table.ts'
import type { Membership } from '../../membership/types.ts'
import type { GroupFor } from '../../messaging/options/ordering.ts'
import type { MessageBuilder } from '../../messaging/outgoing/message-builder.ts'
import type { Receipt } from '../../messaging/types.ts'
import type { OverlayType } from '../../overlay/core/options.ts'
import type { OverlayDriver } from '../../overlay/overlay.ts'
import type { Reader } from '../../pubsub/core/explain.ts'
import type { PubSub } from '../../pubsub/pubsub.ts'
import type { CandidateExplanation } from '../../routing/core/explain.ts'
import type { Router } from '../../routing/core/router.ts'
import type { ProtectionPolicy } from '../../security/core/policy.ts'
import type { AuthorityComponents } from './authority.ts'
import type { TransportChoice, TransportComponents } from './transport.ts'

/** The result of `node.explain()`: each decision about how a message is sent, with its reason. */
export interface Explanation {
  /** The outcome, or undefined for a dry run. A request always shows `'sent'`. */
  sent: { id: string; status: Receipt['status']; attempts: number; at: number } | undefined
  pattern: Choice<string>
  characteristics: Characteristics
  guarantee: Choice<string>
  ordering: Choice<string>
  /** The consensus group that replicates the agent's state and delivery log, or `'none'`. */
  coordination: Choice<string>
  format: Choice<string>
  compression: Choice<string>
  lane: Choice<Lane>
  transport: TransportChoice
  route: Choice<string>
  /** Whether the access rules allow it, as far as this node can tell. */
  authority: Choice<'allowed' | 'refused' | 'unknown'>
  /** This node's overlay topology, which does not depend on the message. */
  overlay: Choice<OverlayType>
  /** The receiving instance. Undefined if there is none, and for publications. */
  member: { peer: string; instance: string } | undefined
  /** The distance to the receiving instance in ms, as in `runnersUp`. Absent without one, and until it is measured. */
  distance?: number
  /** The other candidate instances, nearest first, each with a reason. */
  runnersUp: CandidateExplanation[]
  /** The subscribers. Undefined for a message to an agent. */
  publication: PublicationExplanation | undefined
}

/** The known recipients of a publication. */
export interface PublicationExplanation {
  readonly topic: string
  /** The number of subscribing nodes, including this one. */
  readonly hosts: number
  /** One entry per node and delivery guarantee. */
  readonly readers: readonly Reader[]
  /** The alternative routes, and why they were not chosen. */
  readonly runnersUp: readonly Choice<PublishPath>[]
}

export interface ExplainComponents extends TransportComponents, AuthorityComponents {
  router: Router
  clock: Clock
  messageBuilder: MessageBuilder
  links: LinkTable
  overlay: Pick<OverlayDriver, 'explain' | 'type'>
  groupFor: GroupFor
  /** Whether the node knows a control plane now. */
  hasControlPlane(): boolean
  policy: Pick<ProtectionPolicy, 'demands'>
  pubsub: Pick<PubSub, 'explain'>
  membership: Pick<Membership, 'member'>
}
