import type { Characteristics } from '../../../protocols/envelope/message.ts'
import type { Lane } from '../../../protocols/framing/constants.ts'
import type { GroupFor } from '../../agent/ordering.ts'
import type { Receipt } from '../../agent/types.ts'
import type { OverlayType } from '../../core/overlay/options.ts'
import type { Reader } from '../../core/pubsub/explain.ts'
import type { PublishPath } from '../../core/pubsub/route.ts'
import type { CandidateExplanation } from '../../core/routing/explain.ts'
import type { Router } from '../../core/routing/router.ts'
import type { ProtectionPolicy } from '../../core/security/policy.ts'
import type { Choice } from '../../core/selection/choice.ts'
import type { MessageBuilder } from '../../runtime/delivery/message-builder.ts'
import type { LinkTable } from '../../runtime/links/link-table.ts'
import type { Membership } from '../../runtime/membership/types.ts'
import type { OverlayDriver } from '../../runtime/overlay/overlay.ts'
import type { Clock } from '../../runtime/ports.ts'
import type { PubSub } from '../../runtime/pubsub/types.ts'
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
  policy: Pick<ProtectionPolicy, 'demands'>
  pubsub: Pick<PubSub, 'explain'>
  membership: Pick<Membership, 'member'>
}
