/** Finds the worker for an attempt of a message, and lets the message wait until there is one. */

import { senderOf } from '../../../../protocols/point-to-point/messages.ts'
import type { RouteConstraints } from '../../../routing/core/route-constraints.ts'
import type { Member } from '../../../routing/core/target-group.ts'
import { reconnectingError } from '../../../routing/errors.ts'
import { admit, type Obstacle } from '../../admission.ts'
import { codeOf } from '../../core/failure-policy.ts'
import type { BacklogOwner } from '../pools/pool-backlogs.ts'
import { limitTypeOf, routeOf } from '../pools/waiting-item.ts'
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
    const { router, pointToPoint, order, self } = this.#components
    const { template } = send
    const member = offered ?? this.#admit(send)
    if (member === undefined) return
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

  #wait(send: S, offered: Member | undefined, wait: Promise<unknown> | undefined): void {
    send.accepted = true
    const { flow, attributes } = send.template
    if (wait === undefined) this.#components.pointToPoint.paused.wait(flow, () => this.find(send), attributes)
    else void wait.then(() => (offered === undefined ? this.find(send) : this.dispatch(send, offered)))
  }

  /** The worker that may have handled the message, if it can take the copy now. */
  #formerWorker(send: S, peer: string): Member | undefined {
    const { template, wanted } = send
    if ((wanted?.peer ?? peer) !== peer || this.#components.links.reconnections.isReconnecting(peer)) return undefined
    const member = admit(this.#components, 'message', template, wanted, { ...wanted, peer })
    return typeof member === 'string' ? undefined : member
  }

  /** Returns undefined if the message now waits, or has been handed to the owner. */
  #admit(send: S): Member | undefined {
    const { router, links } = this.#components
    const { template, setbacks, formerPeer } = send
    const former = formerPeer === undefined ? undefined : this.#formerWorker(send, formerPeer)
    if (former !== undefined) return former
    const route = routeOf(router, send, links.iteration.monotonic)
    const open = constraintsFor(this.#components, template, route, setbacks?.refusals)
    const avoid = setbacks?.member
    const member = admit(this.#components, 'message', template, send.wanted, avoid ? { ...open, avoid } : open)
    if (typeof member !== 'string') return member
    this.#waitOut(member, send, route)
    return undefined
  }

  #waitOut(obstacle: Obstacle, send: S, route: RouteConstraints | undefined): void {
    const { resolver } = this.#components
    const { template } = send
    const { name } = template
    const again = (): void => this.find(send)
    if (obstacle === 'instance-lost') this.#owner.notFound(send, reconnectingError(name))
    else if (obstacle === 'not-joined') this.#owner.notFound(send, resolver.membership.notJoined())
    else if (obstacle === 'throttled') {
      send.accepted = true
      resolver.onSlot(name, limitTypeOf(template), route, again, senderOf(template.attributes))
    } else {
      // A host beyond the membership view is better than a wait for one that is absent.
      resolver.find(name, route).then(again, (error: unknown) => {
        send.accepted ||= codeOf(error) === 'ERR_CIRCUIT_OPEN' || resolver.placed.lacksHost(name, send.constraints)
        if (send.state === 'in-flight') this.#owner.notFound(send, error)
      })
    }
  }
}
