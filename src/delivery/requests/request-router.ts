/** Finds the worker for an attempt of a request, and lets the request wait until there is one. */

import { MeshError } from '../../../protocols/errors.ts'
import { PROGRESS_INTERVAL_MS } from '../../../protocols/framing/constants.ts'
import { senderOf } from '../../../protocols/point-to-point/messages.ts'
import { aborted, type ProgressBounds, withDeadline } from '../../base/deadline.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { Template } from '../../messaging/options/templates.ts'
import type { RouteConstraints } from '../../routing/core/route-constraints.ts'
import type { Member } from '../../routing/core/target-group.ts'
import type { TimedCall } from '../../routing/core/timeout-circuits.ts'
import { circuitOpenError } from '../../routing/errors.ts'
import { HOST_WAIT_MS } from '../../routing/placed-hosts.ts'
import { admit } from '../admission.ts'
import { STALL_LIMIT_MS } from '../core/failure-policy.ts'
import { hasCode } from '../failures.ts'
import type { WaitingItem } from '../sender/pools/waiting-item.ts'
import { type LinkFullError, LinkWaiters } from './link-waiters.ts'
import type { CallerComponents, OutgoingRequest } from './outgoing-request.ts'

/**
 * A request waits for capacity until its deadline. It waits for an absent worker only if it is the call of a pipeline
 * stage, if its agent is placed, or while the worker's node is reconnecting.
 */
export class RequestRouter {
  readonly #components: CallerComponents
  /** The stages that wait for a missing handler: an instance has announced it, or their pool is being replaced. */
  readonly #expected = new WeakSet<Template>()
  readonly links: LinkWaiters
  stopped = false

  constructor(components: CallerComponents) {
    this.#components = components
    this.links = new LinkWaiters(components.clock, components.limits.linkQueueBytes)
  }

  /** Chooses a member without waiting. A choice counts as a probe of a half-open circuit. */
  choose(request: OutgoingRequest): Member | undefined {
    if (this.stopped || request.options.signal?.aborted === true || this.mustWait(request)) return undefined
    const { template, options } = request
    const member = admit(this.#components, 'request', template, options.constraints, this.#routeOf(request, undefined))
    return typeof member === 'string' ? undefined : member
  }

  /** Waits for an available member. `avoid` is the member of the last attempt. */
  async find(request: OutgoingRequest, avoid: Member | undefined): Promise<Member> {
    const { waitsFor, error } = request
    if (waitsFor === 'handler') await this.#awaitHandler(request)
    else if (waitsFor === 'worker') await this.#stall(request, error)
    else if (waitsFor === 'host') await this.#awaitHost(request)
    else if (waitsFor === 'link') await this.links.wait(error as LinkFullError, (room) => this.#bounded(request, room))
    for (let returned = waitsFor === 'offer', waited = returned; ; returned = false, waited = true) {
      const waits = !this.stopped && (returned || this.mustWait(request))
      try {
        return (waits ? await this.#awaitOffer(request) : undefined) ?? (await this.#resolve(request, avoid))
      } catch (failure) {
        const isUnknown = hasCode(failure, 'ERR_NO_RESPONDERS') || hasCode(failure, 'ERR_NOT_JOINED')
        const absent = isUnknown && (waited || this.#wasHosted(request))
        if (request.options.stage === undefined || !(absent || hasCode(failure, 'ERR_CIRCUIT_OPEN'))) throw failure
        this.#expected.add(request.template)
        await this.#stall(request, failure)
      }
    }
  }

  /** Records that the call of a pipeline stage goes to a member. */
  stageSentTo({ template, options }: OutgoingRequest, member: Member): void {
    if (member.operations?.has(template.operation.id)) this.#expected.add(template)
    options.stage?.sentTo(member)
  }

  /** Whether the request has to wait behind its pool's backlog. */
  mustWait({ template, options, body }: OutgoingRequest): boolean {
    return this.#components.pools.mustWait(template, options.constraints) && body === undefined
  }

  /** Whether the name has lost its last host recently, as in a restart. */
  #wasHosted({ template }: OutgoingRequest): boolean {
    const { vacatedAt, clock } = this.#components
    return clock.monotonic() - (vacatedAt(template.name) ?? Number.NEGATIVE_INFINITY) < STALL_LIMIT_MS
  }

  #routeOf(request: OutgoingRequest, avoid: Member | undefined): RouteConstraints | undefined {
    const { router, links, resolver } = this.#components
    const { template, options, refusals } = request
    const call = router.timeouts.all.size === 0 ? undefined : timedCallOf(request)
    const route = router.narrow(
      template,
      links.iteration.monotonic,
      options.constraints,
      failedOnOf(request),
      call,
      options.stage?.lastOn
    )
    const present = resolver.absent.isEmpty ? route : this.#withoutAbsent(template, route)
    const open = avoid === undefined ? present : { ...present, avoid }
    return refusals === undefined ? open : refusals.narrow(open)
  }

  #needsLost({ template, options }: OutgoingRequest): boolean {
    return this.#components.resolver.absent.needsLost(template, options.constraints)
  }

  /** A request that is queued for a reconnecting host could no longer go to another one. */
  #withoutAbsent({ name }: Template, route: RouteConstraints | undefined): RouteConstraints | undefined {
    const { router, resolver, links } = this.#components
    const { reconnections, iteration } = links
    const eligible = (member: Member): boolean =>
      !reconnections.isReconnecting(member.target.locality.peer) && route?.eligible?.(member) !== false
    const present = { ...route, eligible }
    // The other hosts may be unfit, as when they lack the handler during a deployment.
    return router.reachable(name, iteration.monotonic, present) || resolver.awaitsReturn(name, route) ? present : route
  }

  /** A default timeout starts again afterwards. It does not limit the wait of a request that a pipeline or a backlog has accepted. */
  async #awaitReturn(request: OutgoingRequest, route: RouteConstraints | undefined): Promise<void> {
    const { router, resolver, clock } = this.#components
    const { template, options, deadline = Number.POSITIVE_INFINITY } = request
    const left = deadline - clock.monotonic()
    const isPaused = options.timeout === undefined && (options.stage !== undefined || request.backlogged === true)
    const timeout = isPaused || request.deadline === undefined ? undefined : left
    try {
      await resolver.absent.wait(template.name, route, { timeout, signal: options.signal }, template.operation)
    } catch (error) {
      // The caller gets the code with which the present instances would have answered.
      const isRefused =
        options.stage === undefined &&
        router.hosts(template.name, options.constraints) &&
        !router.handles(template, clock.monotonic(), options.constraints) &&
        this.#needsLost(request)
      throw isRefused && hasCode(error, 'ERR_NO_RESPONDERS') ? absentHandlerError(template) : error
    }
    if (options.timeout === undefined && request.timeout !== undefined)
      request.deadline = clock.monotonic() + request.timeout
  }

  /** A default timeout starts again afterwards. */
  async #awaitJoin(request: OutgoingRequest): Promise<void> {
    const { resolver, clock } = this.#components
    const { options, deadline } = request
    const timeout = deadline === undefined || options.limitsJoin ? undefined : Math.max(0, deadline - clock.monotonic())
    await resolver.membership.whenJoined({ timeout, signal: options.signal })
    if (options.timeout === undefined && request.timeout !== undefined)
      request.deadline = clock.monotonic() + request.timeout
  }

  /** Follows `ERR_NO_HANDLER`, which is final unless another instance has the type or the stage is known to work. */
  async #awaitHandler(request: OutgoingRequest): Promise<void> {
    const { router, resolver, clock } = this.#components
    const { template, options, error } = request
    await this.#bounded(request, Promise.resolve(resolver.widen(template.name)))
    if (router.handles(template, clock.monotonic(), options.constraints) || this.#needsLost(request)) return
    if (options.stage?.established !== true && !this.#expected.has(template)) throw error
    await this.#stall(request, error)
  }

  /** The default timeout is shorter than a failover, so it does not run during this wait. */
  async #awaitHost(request: OutgoingRequest): Promise<void> {
    const { resolver, clock } = this.#components
    const { template, options, deadline, hostWait = 0 } = request
    const began = clock.monotonic()
    const left = options.timeout === undefined ? Number.POSITIVE_INFINITY : deadline! - began
    const timeout = Math.min(left, HOST_WAIT_MS - hostWait)
    await resolver.placed.wait(template.name, { timeout, signal: options.signal })
    const waited = clock.monotonic() - began
    // The first wait also restores the time that was spent on the lost host.
    if (options.timeout === undefined && deadline !== undefined)
      request.deadline = (request.hostWait === undefined ? began + request.timeout! : deadline) + waited
    request.hostWait = hostWait + waited
  }

  /** Waits in the pool's backlog. Resolves with undefined if ordinary routing has to decide. */
  #awaitOffer(request: OutgoingRequest): Promise<Member | undefined> {
    return this.#wait(request, request.since, (item, { resolve, reject }) =>
      this.#components.pools.add(item, { dispatch: (_, member) => resolve(member), fail: (_, error) => reject(error) })
    )
  }

  /** Waits until a worker may take the request. The limit counts from the pool's last progress, for all items alike. */
  #stall(request: OutgoingRequest, error: unknown): Promise<undefined> {
    if (this.stopped) throw stoppedError()
    return this.#wait(request, Number.NEGATIVE_INFINITY, (item, { resolve, reject }) =>
      this.#components.stalls.add(item, { resume: () => resolve(undefined), expire: () => reject(error) }, error)
    )
  }

  async #wait<T>(
    request: OutgoingRequest,
    since: number,
    enter: (item: WaitingItem, outcome: PromiseWithResolvers<T>) => void
  ): Promise<T> {
    const { template, ticket, attempt: attempts, options } = request
    const wanted = options.constraints
    const item = {
      template,
      ticket,
      since,
      attempts,
      wanted,
      failedOn: failedOnOf(request),
      lastOn: request.options.stage?.lastOn,
      gone: false
    }
    const outcome = Promise.withResolvers<T>()
    enter(item, outcome)
    try {
      return await this.#bounded(request, outcome.promise)
    } finally {
      item.gone = true
    }
  }

  #bounded<T>(request: OutgoingRequest, promise: Promise<T>): Promise<T> {
    return this.#withinTimeout(request, (bounds) => withDeadline(promise, this.#components.clock, bounds))
  }

  /** A default timeout does not run while the requests ahead of this one wait for the network, or during a lookup. */
  #withinTimeout<T>(request: OutgoingRequest, wait: (bounds: ProgressBounds) => Promise<T>): Promise<T> {
    const { clock, links, requests, resolver } = this.#components
    const { deadline, options, template, error } = request
    const { signal } = options
    const began = clock.monotonic()
    const timeout = deadline === undefined ? undefined : Math.max(0, deadline - began)
    if (timeout === undefined || options.timeout !== undefined) return wait({ timeout, signal })
    let latest = began
    const movedAt = (): number => {
      latest = Math.max(latest, resolver.lookedUpAt(template.name))
      if (request.waitsFor === 'link') latest = Math.max(latest, (error as LinkFullError).link.progress.movedAt)
      return (latest = requests.movedAt(links.all(), template.name, latest))
    }
    const waiting = wait({ timeout, signal, movedAt })
    const ended = (): void => {
      if (clock.monotonic() - began > PROGRESS_INTERVAL_MS) request.deadline = movedAt() + timeout
    }
    waiting.then(ended, () => {})
    return waiting
  }

  async #resolve(request: OutgoingRequest, avoid: Member | undefined): Promise<Member> {
    const { router, resolver } = this.#components
    const { template, options } = request
    const { signal, constraints: wanted } = options
    if (signal?.aborted) throw aborted(signal)
    if (this.stopped) throw stoppedError()
    const { name, attributes } = template
    for (let hasWaited = false; ; hasWaited = true) {
      const route = this.#routeOf(request, avoid)
      const member = admit(this.#components, 'request', template, wanted, route)
      switch (member) {
        case 'throttled':
          await this.#withinTimeout(request, (bounds) =>
            resolver.awaitSlot(name, attributes.type, route, bounds, senderOf(attributes))
          )
          break
        case 'between-hosts':
          await this.#awaitHost(request)
          return this.#resolve(request, undefined)
        case 'instance-lost':
        case 'reconnecting':
          await this.#awaitReturn(request, member === 'instance-lost' ? wanted : route)
          break
        case 'not-joined':
          await this.#awaitJoin(request)
          return this.#resolve(request, avoid)
        case 'not-found':
          if (hasWaited) throw router.hosts(name, route) ? circuitOpenError(name) : noMatchError(name)
          await this.#withinTimeout(request, (bounds) => resolver.resolve(name, route, bounds))
          break
        default:
          return member
      }
    }
  }
}

export function timedCallOf({ template, timeout = Number.POSITIVE_INFINITY }: OutgoingRequest): TimedCall {
  const { source, type } = template.attributes
  return { source, type, timeout }
}

function noMatchError(name: string): MeshError {
  return new MeshError('ERR_NO_RESPONDERS', `No reachable instance of agent "${name}" matches the target.`)
}

function absentHandlerError({ name, attributes: { type } }: Template): MeshError {
  const message = `Every host of agent "${name}" that handles "${type}" is reconnecting. Retry later, or pass a larger "timeout".`
  return new MeshError('ERR_NO_HANDLER', message, { details: { agent: name, type } })
}

function failedOnOf({ options, refusals, rejectedBy, lostOn }: OutgoingRequest): readonly string[] | undefined {
  const failedOn = rejectedBy ?? (options.stage === undefined ? lostOn : options.stage.failedOn)
  return refusals === undefined ? failedOn : [...(failedOn ?? []), ...refusals.peers]
}
