/** Routes one group's client calls and applies each caller's timeout and abort signal. */

import type { CallBody, Done } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import { LeaderSearch } from '../core/raft/leader-search.ts'
import { explainRecovery } from '../replica/recovery.ts'
import type { RecoveryStatus } from '../replica/types.ts'
import { PendingRequest, type PendingRequestOwner } from './pending-request.ts'
import { type Expiring, PendingWait } from './pending-wait.ts'
import { type CallTransport, ReplicaRoute } from './replica-route.ts'
import type { Wait } from './types.ts'

export interface GroupCallsComponents {
  readonly group: string
  readonly self: string
  readonly clock: Clock
  readonly rng: RandomSource
  /** The initial members. */
  readonly members: { readonly voters: readonly string[]; readonly learners: readonly string[] }
  /** Whether the peer is in the membership view. */
  isAlive(peer: string): boolean
  /** The authorized peers that announce themselves as members. */
  claimants(): readonly string[]
  readonly transport: CallTransport
  /** Whether the peer is the leader according to the local replica. */
  follows(peer: string): boolean
  /** Called when another member reports the current members. */
  membersReported(members: readonly string[]): void
  /** The error that stopped the local replica, if any. */
  ended(): MeshError | undefined
  recovery(): RecoveryStatus | undefined
  /** Replaces the general error for a group without a leader. */
  readonly unavailable?: (() => MeshError) | undefined
  /** Allocates a request ID. */
  number(): number
  /** Routes responses to the request until `settled`. */
  register(ask: PendingRequest): void
  settled(ask: PendingRequest): void
}

export class GroupCalls {
  /** The route for calls that need the leader. */
  readonly leader: ReplicaRoute
  /** The route for calls that any member can answer. */
  readonly anyMember: ReplicaRoute
  readonly #components: GroupCallsComponents
  readonly #timerQueue: TimerQueue<Expiring>
  #closed: MeshError | undefined

  constructor(components: GroupCallsComponents) {
    this.#components = components
    const { group, self, clock, rng, members, isAlive, claimants, transport, follows, membersReported } = components
    this.#timerQueue = new TimerQueue(clock, (pending) => pending.expire())
    const known = { self, isAlive, claimants, members: [...members.voters, ...members.learners] }
    const search = (): LeaderSearch => new LeaderSearch({ ...known, random: () => rng.random() })
    const changed = (now: readonly string[], by: string): void => {
      this.changed(now)
      if (by !== self) membersReported(now)
    }
    const probe = (owner: PendingRequestOwner): PendingRequest => this.begin(this.leader, { op: 'index' }, owner)
    const route = (): ReplicaRoute =>
      new ReplicaRoute({ group, clock, transport, follows, probe, changed, search: search() })
    this.leader = route()
    this.anyMember = route()
  }

  get closed(): MeshError | undefined {
    return this.#closed
  }

  /** Updates the member list. */
  changed(members: readonly string[]): void {
    this.leader.search.changed(members)
    this.anyMember.search.changed(members)
  }

  /** Calls the leader. Rejects with `ERR_NO_QUORUM` on timeout. */
  lead(body: CallBody, wait: Wait): Promise<Done> {
    return this.call(this.leader, body, wait, whole)
  }

  /** Calls any member. Rejects with `ERR_TIMEOUT` on timeout. */
  follow(body: CallBody, wait: Wait): Promise<Done> {
    return this.call(this.anyMember, body, wait, whole)
  }

  /** Resolves with `take(response)`, or rejects if that throws. */
  call<T>(route: ReplicaRoute, body: CallBody, wait: Wait, take: (done: Done) => T): Promise<T> {
    const late = route === this.leader ? this.noQuorum : replicaTimeout
    const waiting = new CallWait<T>(this.#timerQueue, this.#components.clock, wait, late, take)
    if (this.#closed !== undefined) waiting.reject(this.#closed)
    if (waiting.settled) return waiting.promise
    try {
      const ask = this.begin(route, body, waiting)
      waiting.awaited = () => ask
      waiting.onDropped = (reason) => this.drop(ask, reason)
    } catch (error) {
      waiting.reject(error)
    }
    return waiting.promise
  }

  pending<T>(wait: Wait, late: () => MeshError): PendingWait<T> {
    const pending = new PendingWait<T>(this.#timerQueue, this.#components.clock, wait, late)
    if (this.#closed !== undefined) pending.reject(this.#closed)
    return pending
  }

  /** Starts a request without a timeout. Throws `ERR_QUEUE_FULL`. */
  ask(route: ReplicaRoute, body: CallBody): { ask: PendingRequest; done: Promise<Done> } {
    const { promise: done, resolve, reject } = Promise.withResolvers<Done>()
    const owner: PendingRequestOwner = { answered: (_, it) => resolve(it), failed: (_, error) => reject(error) }
    return { ask: this.begin(route, body, owner), done }
  }

  /** Like `ask`, with callbacks instead of a promise. */
  begin(route: ReplicaRoute, body: CallBody, owner: PendingRequestOwner): PendingRequest {
    const { number, register, settled } = this.#components
    const ask = new PendingRequest(route, number(), body, owner, settled)
    register(ask)
    try {
      route.ask(ask)
    } catch (error) {
      settled(ask)
      throw error
    }
    return ask
  }

  drop(ask: PendingRequest, reason: unknown): void {
    ask.route.drop(ask)
    ask.reject(reason)
  }

  /** Retries the calls in flight to a lost peer. */
  lost(peer: string): void {
    this.leader.lost(peer)
    this.anyMember.lost(peer)
  }

  close(error: MeshError): void {
    this.#closed = error
    this.leader.close(error)
    this.anyMember.close(error)
    this.#timerQueue.stop()
  }

  readonly noQuorum = (): MeshError => {
    const { group } = this.#components
    const cause = this.#components.ended()
    const text = `no leader of ${group} answered in time`
    const recovery = this.#components.recovery()
    if (cause === undefined && recovery !== undefined) {
      return new MeshError('ERR_NO_QUORUM', `${text}. ${explainRecovery(recovery)}`, { details: { group, recovery } })
    }
    if (cause === undefined) {
      const { message, details } = this.#components.unavailable?.() ?? { message: text }
      return new MeshError('ERR_NO_QUORUM', message, { details: { group, ...details } })
    }
    const why = `${text}; the local replica is out of service: ${cause.message}`
    return new MeshError('ERR_NO_QUORUM', why, { cause, details: { group, ended: cause.code } })
  }
}

/** A caller's wait for one response. */
class CallWait<T> extends PendingWait<T> implements PendingRequestOwner {
  readonly #take: (done: Done) => T

  constructor(
    timerQueue: TimerQueue<Expiring>,
    clock: Clock,
    wait: Wait,
    late: () => MeshError,
    take: (done: Done) => T
  ) {
    super(timerQueue, clock, wait, late)
    this.#take = take
  }

  answered(_: PendingRequest, done: Done): void {
    try {
      this.resolve(this.#take(done))
    } catch (error) {
      this.reject(error)
    }
  }

  failed(_: PendingRequest, error: unknown): void {
    this.reject(error)
  }
}

function whole(done: Done): Done {
  return done
}

export function replicaTimeout(): MeshError {
  return new MeshError('ERR_TIMEOUT', 'no replica answered in time')
}
