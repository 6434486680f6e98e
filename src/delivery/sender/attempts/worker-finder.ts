/** Finds the worker for an attempt of a message, and lets the message wait until there is one. */

import { senderOf } from '../../../../protocols/point-to-point/messages.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Member } from '../../../routing/core/target-group.ts'
import { reconnectingError } from '../../../routing/errors.ts'
import { codeOf } from '../../core/failure-policy.ts'
import type { BacklogOwner } from '../pools/pool-backlogs.ts'
import { isReplicated, limitTypeOf, routeOf } from '../pools/waiting-item.ts'
import type { PendingSend } from '../sends/pending-send.ts'
import { constraintsFor, type SendingComponents } from '../sends/send-policy.ts'

export interface WorkerFinderOwner<S> {
  found(send: S, member: Member): void
  /** No worker is known, or none can be reached. */
  notFound(send: S, error: unknown): void
  /** The pool has turned the message away. */
  turnedAway(send: S, error: unknown): void
  /** Returns true if the message now waits, because its pool is failing. */
  hold(send: S): boolean
  /** A wait that the message must finish before it goes to any worker, if there is one. */
  blocked?(send: S): Promise<unknown> | undefined
}

/** Every wait here is for capacity at a worker that is alive, and happens within one attempt. */
export class WorkerFinder<S extends PendingSend> implements BacklogOwner<S> {
  readonly #components: SendingComponents
  readonly #owner: WorkerFinderOwner<S>

  constructor(components: SendingComponents, owner: WorkerFinderOwner<S>) {
    this.#components = components
    this.#owner = owner
  }

  find(send: S): void {
    if (send.state !== 'in-flight') return
    const { template } = send
    // A worker that may still be running it is asked first, so that it recognises the copy.
    const waits = template.acknowledged && this.#components.pools.mustWait(template, send.constraints)
    if (waits && send.formerPeer === undefined) this.joinPool(send)
    else this.dispatch(send, undefined)
  }

  joinPool(send: S): void {
    send.accepted = true
    this.#components.pools.add(send, this)
  }

  fail(send: S, error: unknown): void {
    this.#owner.turnedAway(send, error)
  }

  dispatch(send: S, offered: Member | undefined): void {
    if (send.state !== 'in-flight' || this.#owner.hold(send)) return
    const { router, pointToPoint, order, self, links, resolver } = this.#components
    const { template } = send
    if (offered === undefined && !resolver.absent.isEmpty && this.#needsLost(send)) {
      this.#owner.notFound(send, reconnectingError(template.name))
      return
    }
    const route = offered === undefined ? routeOf(router, send, links.iteration.monotonic) : undefined
    const member = offered ?? this.#choose(send, route)
    if (member === undefined) {
      this.#resolve(send, route)
      return
    }
    const { peer } = member.target.locality
    const wait =
      this.#owner.blocked?.(send) ??
      (template.ordering === 'causal' && peer !== self ? order.whenWritable() : undefined)
    if (
      wait === undefined &&
      (offered !== undefined || !pointToPoint.paused.has(peer, template.flow, template.attributes))
    ) {
      this.#owner.found(send, member)
      return
    }
    router.unanswered(member)
    this.#wait(send, offered, wait)
  }

  #needsLost({ template, wanted }: S): boolean {
    return !isReplicated(template) && this.#components.resolver.absent.needsLost(template, wanted)
  }

  #wait(send: S, offered: Member | undefined, wait: Promise<unknown> | undefined): void {
    send.accepted = true
    const { flow, attributes } = send.template
    if (wait === undefined) this.#components.pointToPoint.paused.wait(flow, () => this.find(send), attributes)
    else void wait.then(() => (offered === undefined ? this.find(send) : this.dispatch(send, offered)))
  }

  #choose(send: S, route: RouteConstraints | undefined): Member | undefined {
    const { router, links } = this.#components
    const { template, setbacks, formerPeer } = send
    const { name } = template
    const type = limitTypeOf(template)
    const now = links.iteration.monotonic
    const open = constraintsFor(this.#components, template, route, setbacks?.refusals)
    if (
      formerPeer !== undefined &&
      (send.wanted?.peer ?? formerPeer) === formerPeer &&
      !links.reconnections.isReconnecting(formerPeer)
    ) {
      const former = router.choose(name, type, now, { ...send.wanted, peer: formerPeer })
      if (former !== undefined) return former
    }
    const avoid = setbacks?.member
    return router.choose(name, type, now, avoid === undefined ? open : { ...open, avoid })
  }

  #resolve(send: S, route: RouteConstraints | undefined): void {
    const { router, resolver, links } = this.#components
    const { name } = send.template
    const type = limitTypeOf(send.template)
    send.accepted ||= router.throttled(name, type, links.iteration.monotonic, route)
    const failed = (error: unknown): void => {
      send.accepted ||= codeOf(error) === 'ERR_CIRCUIT_OPEN' || resolver.placed.lacksHost(name, send.constraints)
      if (send.state === 'in-flight') this.#owner.notFound(send, error)
    }
    resolver.find(name, type, route, () => this.find(send), failed, senderOf(send.template.attributes))
  }
}
