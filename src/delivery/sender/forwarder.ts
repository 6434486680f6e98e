/** Forwards messages from full mailboxes, for `overflow: 'redirect'`. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { wasThrown } from '../../../protocols/errors.ts'
import { flowOf } from '../../../protocols/point-to-point/codec.ts'
import { PROTOCOL } from '../../../protocols/point-to-point/constants.ts'
import { optionsFor } from '../../base/core/protection.ts'
import type { Protect } from '../../messaging/options/templates.ts'
import type { Draft } from '../../messaging/outgoing/message-builder.ts'
import { markVerified, toOutgoing } from '../../messaging/outgoing/to-outgoing.ts'
import type { Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { Tracked } from '../../messaging/point-to-point/link-state.ts'
import { LocalInbound } from '../../messaging/point-to-point/local-inbound.ts'
import { originOf, sourceOf } from '../../messaging/source.ts'
import type { MailboxRedirect } from '../../messaging/types.ts'
import { callOutcomeOf } from '../../routing/core/outcome.ts'
import type { Member } from '../../routing/core/target-group.ts'
import { laneFor, type SendingComponents } from './sends/send-policy.ts'

export interface ForwarderComponents extends SendingComponents {
  readonly protect: Protect
}

/** Ends forwarding loops between full agents. */
const MAX_HOPS = 8
/** The attempt timeout for messages that carry none. */
const DEFAULT_TIMEOUT_MS = 5_000
/** Maximum cached attribute sets. */
const MAX_CACHED_SETS = 1_024

/** Keeps no retry state. The second leg's outcome is passed back to the original sender, which retries. */
export class Forwarder {
  readonly #components: ForwarderComponents
  /** By target, then by incoming set. They are cached because links intern attribute sets by identity. */
  readonly #sets = new Map<string, Map<AttributeSet, AttributeSet>>()
  #kept = 0

  constructor(components: ForwarderComponents) {
    this.#components = components
  }

  /** `instance` has the full mailbox. Returns false if the message must stay, or no other instance is available. */
  redirect(inbound: Inbound, instance: string, to: MailboxRedirect): boolean {
    const { router, links, pointToPoint, self } = this.#components
    const message = inbound.message as WireMessage
    const hops = (message.routing?.hops ?? 0) + 1
    // A key belongs to one instance, and a sequence number to one node.
    if (hops > MAX_HOPS || message.routing?.key !== undefined || inbound.position !== undefined) return false
    if (inbound.instance !== undefined) return false
    const name = to.name ?? inbound.target
    const now = links.iteration.monotonic
    const full = router.group(inbound.target)?.member(self, instance)
    // Local forwards name their instance below, or the registry could pick the full one again.
    const flow = flowOf(name, message.type)
    const paused = pointToPoint.paused.by(flow)
    const constraints = { peer: to.peer, instance: to.instance, avoid: full, full: paused }
    const member = router.choose(name, inbound.timeout === undefined ? undefined : message.type, now, constraints)
    if (member === undefined) return false
    const { peer } = member.target.locality
    if (member === full || paused?.(peer)) {
      router.unanswered(member)
      return false
    }
    const draft = toOutgoing(message)
    const addressed = to.instance ?? (peer === self ? member.instance : undefined)
    draft.attributes = this.#addressed(message.attributes, name, addressed, peer === self)
    draft.extra = { ...draft.extra, hops }
    return this.#carry(inbound, draft, member)
  }

  #carry(inbound: Inbound, draft: Draft, member: Member): boolean {
    const { router, links, pointToPoint, messageBuilder, self, bus, deliver, foreign, paths, protect } =
      this.#components
    const { peer } = member.target.locality
    const outside = foreign.at(peer)
    const { type, declaredSecurity, security } = inbound.message as WireMessage
    // The forwarding agent protects the message with its own key.
    const securitySpec = protect(
      sourceOf(self, inbound.target),
      draft.attributes.routing!.target!,
      type,
      optionsFor(declaredSecurity ?? {})
    )
    if (outside !== undefined && securitySpec !== undefined) return false
    const tracked = inbound.timeout === undefined ? undefined : new SecondLeg(inbound, member, this.#components)
    if (tracked === undefined) router.unanswered(member)
    else router.began(member, inbound.message.type, 'message')
    try {
      if (peer === self || outside !== undefined) {
        // An at-most-once message keeps its sender's credit until the new mailbox accepts it.
        const window = tracked === undefined ? { leave: () => inbound.done() } : undefined
        const { attempt, peer: from } = inbound
        const message = messageBuilder.copied(draft)
        if (security !== undefined) markVerified(message, security)
        const local = new LocalInbound(message, peer, attempt, tracked, pointToPoint.paused, undefined, window, from)
        const take = outside?.deliver ?? deliver
        bus.post(() => take(local))
        return true
      }
      const lane = laneFor('normal', draft.data)
      const link = links.to(peer, PROTOCOL, lane, paths.transport(peer, lane), securitySpec)
      messageBuilder.fit(draft, link)
      if (tracked === undefined) pointToPoint.send(link, draft)
      else pointToPoint.track(link, draft, inbound.attempt, tracked)
    } catch {
      if (tracked !== undefined) router.ended(member, inbound.message.type, 'neutral', links.iteration.monotonic)
      return false
    }
    // An at-most-once message has no outcome to wait for.
    if (tracked === undefined) inbound.done()
    return true
  }

  /**
   * A node cannot send as another node. A message that leaves this one therefore gets the forwarding agent as its
   * source, with the original source as a query parameter.
   */
  #addressed(set: AttributeSet, target: string, instance: string | undefined, stays: boolean): AttributeSet {
    const key = `${instance ?? ''}/${stays}/${target}`
    let sets = this.#sets.get(key)
    const known = sets?.get(set)
    if (known !== undefined) return known
    if (this.#kept++ >= MAX_CACHED_SETS) {
      this.#sets.clear()
      this.#kept = 0
      sets = undefined
    }
    if (sets === undefined) this.#sets.set(key, (sets = new Map()))
    // Causal order was applied on arrival here, and does not apply to the second leg. Nor is that leg a replicated job.
    const guarantee = set.guarantee && { ...set.guarantee, ordering: 'none' as const }
    delete guarantee?.job
    const source = stays ? set.source : sourceOf(this.#components.self, set.routing?.target ?? '', originOf(set.source))
    const addressed: AttributeSet = { ...set, source, guarantee, routing: { ...set.routing, target, instance } }
    sets.set(set, addressed)
    return addressed
  }
}

/** Passes the outcome of a forwarded message back to its sender. */
class SecondLeg implements Tracked {
  readonly timeout: number
  readonly #inbound: Inbound
  readonly #member: Member
  readonly #components: SendingComponents

  constructor(inbound: Inbound, member: Member, components: SendingComponents) {
    this.timeout = inbound.timeout ?? DEFAULT_TIMEOUT_MS
    this.#inbound = inbound
    this.#member = member
    this.#components = components
  }

  acknowledged(): void {
    this.#ended(undefined)
    this.#inbound.done()
  }

  /** The original sender decides where the message goes next, unless it cannot be reached either. */
  shouldMove(isUnsent: boolean): boolean {
    const { peer, message } = this.#inbound
    return (isUnsent || message.guarantee?.maxRetries !== 0) && this.#components.links.reconnections.isSteady(peer)
  }

  recognised(): void {
    this.acknowledged()
  }

  failed(error: unknown, delay: number | undefined): void {
    this.#ended(error)
    this.#inbound.refuse(error, delay)
  }

  #ended(error: unknown): void {
    const { router, links } = this.#components
    const outcome = callOutcomeOf((error as { code?: string } | undefined)?.code, wasThrown(error))
    router.ended(this.#member, this.#inbound.message.type, outcome, links.iteration.monotonic, undefined, error)
  }
}
