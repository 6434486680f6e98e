/** Takes a worker's request to the gateway that holds its assignment. */

import { MeshError } from '../../../../protocols/errors.ts'
import {
  type GatewayCall,
  type JobTicket,
  parseTicket,
  WORKER_CALLS,
  type WorkerAnswer,
  type WorkerCall
} from '../../../../protocols/http2/jobs.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { handled } from '../../../base/deadline.ts'
import { DecodeReservation } from '../../../base/decode-budget.ts'
import type { CallChannel } from '../../../consensus/paged/call-channel.ts'
import { CallProgress } from '../../../consensus/paged/call-progress.ts'
import type { GatewayComponents } from '../../gateway.ts'
import { type Assignment, leaseKeyOf, STORE_MS } from './assignment.ts'
import { applyRequest, GONE, gone, isWait, type JobAction, refusal, type WorkerRequest } from './assignment-actions.ts'

const JOB_PATH = /^\/jobs\/([^/?]+)\/(\w+)(?:\?|$)/
const NO_ATTEMPT = '-'
const HOLDER_GONE = 'The gateway that leased the job has stopped.'
const MAX_MOVED = 4_096
/** The most gateways that one request tries before it gets 503. */
const MAX_HOLDERS = 4
/** How long the holder of a replicated job has to answer, beyond the time for which it may hold the request. */
const ANSWER_MS = 3_000
/** How long a new gateway may take to learn of the others. */
const JOIN_MS = 5_000
/** The timeout for work that is not a replicated job. Its parts may wait for a slow reader. */
const MAX_FORWARD_MS = 300_000
/** The least time between two probes of the leader. */
const PROBE_MS = 1_000

export interface AssignmentRouterHost {
  /** The assignments that this gateway holds, by `leaseKeyOf`. */
  readonly assignments: ReadonlyMap<string, Assignment>
  /** The gateway is draining or has stopped, so it takes over no assignment. */
  readonly isLeaving: boolean
  /** Throws unless the caller may host the agent here. */
  checkHost(caller: string, agent: string): void
  /** Keeps the agent announced here while its workers are busy with the assignments of other gateways. */
  keepPool(caller: string, ticket: JobTicket): void
  /** Resolves with the instance id of the assignment's pool on this gateway. */
  instanceOf(caller: string, ticket: JobTicket): Promise<string>
}

/**
 * An assignment's id names the gateway that leased it. If that gateway cannot serve a replicated job, the leader
 * either names the new holder or moves the assignment here.
 */
export class AssignmentRouter {
  readonly #components: GatewayComponents
  readonly #host: AssignmentRouterHost
  readonly #startedAt: number
  readonly #channel: CallChannel<GatewayCall>
  /** The sleeps and waits that this gateway holds for others, by peer and `hold`. */
  readonly #holds = new Map<string, AbortController>()
  readonly #moved = new BoundedMap<string, string>(MAX_MOVED)
  /** The open calls to the leader. A worker's heartbeat and its next request often arrive together. */
  readonly #takeovers = new Map<string, Promise<string | undefined>>()
  /** The latest probe of the leader. `at` is in monotonic ms. */
  #probe = { at: Number.NEGATIVE_INFINITY, isOpen: false }

  constructor(components: GatewayComponents, host: AssignmentRouterHost) {
    this.#components = components
    this.#host = host
    this.#startedAt = components.clock.monotonic()
    this.#channel = components.openChannel(WORKER_CALLS, async (peer, call, body) =>
      call.op === 'update' ? this.#serve(peer, call, body) : this.#holds.get(`${peer} ${call.hold}`)?.abort()
    )
  }

  /** `instance` is that of the worker's channel. A job that can move then moves here, even from a live gateway. */
  async route(id: string, request: WorkerRequest, instance?: () => Promise<string>): Promise<WorkerAnswer> {
    const { peer: self } = this.#components
    const { caller, action } = request
    const key = leaseKeyOf(id, caller)
    const ticket = parseTicket(id)
    if (ticket === undefined)
      return gone('The job id is not valid here. Use the top-level "id" of the pulled job, not "event.id".')
    if (!this.#host.assignments.has(key)) {
      this.#host.checkHost(caller, ticket.agent)
      this.#host.keepPool(caller, ticket)
    }
    let holder = this.#host.assignments.has(key) ? self : (this.#moved.get(key) ?? ticket.peer)
    let accepted: WorkerAnswer | undefined
    for (let tried = 0; tried < MAX_HOLDERS; tried++) {
      const answer = await (holder === self ? this.#apply(key, request) : this.#forward(holder, id, ticket, request))
      if (ticket.job === undefined)
        return answer ?? (this.#hasStopped(holder, ticket) ? gone(HOLDER_GONE) : unreachable())
      const mayMove = answer === undefined || answer.status === GONE || (answer.status === 503 && holder !== self)
      // The leader ignores the failure of an assignment that has just moved, and its former holder cannot tell.
      if (answer?.status === 204 && (action === 'fail' || action === 'postpone')) accepted = answer
      else if (!mayMove) return answer
      // A joining gateway learns of a live holder while it asks the leader. Only that holder knows if the job may move.
      const onlyAsks = this.#host.isLeaving || (tried === 0 && answer === undefined && this.#isJoining)
      const next: string | undefined = await this.#takeOver(
        key,
        caller,
        ticket,
        onlyAsks ? undefined : holder,
        instance
      )
      if (next === undefined) return accepted ?? (answer?.status === GONE ? answer : gone())
      if (next === holder && this.#host.isLeaving) break
      this.#moved.touch(key, (holder = next))
    }
    return unreachable()
  }

  /** For how many ms the leader has not answered this gateway. Each call may start a probe, which names no attempt. */
  silenceOfLeader(agent: string): number {
    const { clock, takeOver } = this.#components
    const elapsed = clock.monotonic() - this.#probe.at
    if (this.#probe.isOpen) return elapsed
    if (elapsed < PROBE_MS) return 0
    const probe = (this.#probe = { at: clock.monotonic(), isOpen: true as boolean })
    const end = (): unknown => (probe.isOpen = false)
    const call = { agent, id: NO_ATTEMPT, key: NO_ATTEMPT, from: undefined, isReplayed: false }
    takeOver({ ...call, instance: async () => '', isWanted: () => !this.#host.isLeaving }).then(end, end)
    return 0
  }

  /** A gateway that is joining or leaving also misses live peers. A worker on the command route repeats its request. */
  #hasStopped(holder: string, { commands }: JobTicket): boolean {
    return this.#components.departures.isAbsent(holder) && !(commands && (this.#host.isLeaving || this.#isJoining))
  }

  get #isJoining(): boolean {
    return this.#components.clock.monotonic() - this.#startedAt < JOIN_MS
  }

  async #apply(key: string, request: WorkerRequest): Promise<WorkerAnswer> {
    const assignment = this.#host.assignments.get(key)
    return assignment === undefined ? gone() : applyRequest(assignment, request)
  }

  /** Resolves with undefined if the holder has not answered. */
  async #forward(
    holder: string,
    id: string,
    ticket: JobTicket,
    request: WorkerRequest
  ): Promise<WorkerAnswer | undefined> {
    const { departures, discovery } = this.#components
    const { op, caller, path, contentType, dataForm, wait, body, action, signal, follows } = request
    // Dialling a node that has gone can outlast the lease. In a crowded mesh, most nodes are outside the view.
    if (ticket.job !== undefined && departures.isAbsent(holder) && !discovery.crowded) return undefined
    const mayHold = action === 'child' || action === 'commands' || isWait(action, path)
    const held = action === 'extend' ? (wait ?? 0) : mayHold ? (wait ?? STORE_MS) : 0
    const timeout = ticket.job === undefined ? MAX_FORWARD_MS : ANSWER_MS
    // A release must not overtake its request.
    const lane = this.#channel.laneOf(holder, body)
    const hold = signal && this.#components.randomId()
    const call = { op, caller, path, contentType, dataForm, wait, hold, follows, canTake: !this.#host.isLeaving }
    // The lease must last while the request or its answer travels between the gateways.
    const progress = new CallProgress(() => {
      const notice = { op, caller, path: `/jobs/${encodeURIComponent(id)}/extend?transfer=true` }
      void handled(this.#channel.call(holder, notice, undefined, ANSWER_MS))
    })
    const answer = this.#channel.call(holder, call, body, timeout, {
      lane,
      wait: held,
      progress
    }) as Promise<WorkerAnswer>
    const release = (): void =>
      void handled(this.#channel.call(holder, { op: 'release', hold: hold! }, undefined, ANSWER_MS, { lane }))
    if (signal?.aborted) release()
    else signal?.addEventListener('abort', release)
    return answer.catch(() => undefined).finally(() => signal?.removeEventListener('abort', release))
  }

  async #serve(peer: string, call: WorkerCall, body: Uint8Array): Promise<WorkerAnswer> {
    const { hostRefusal, decoding } = this.#components
    const [, id = '', last] = JOB_PATH.exec(call.path) ?? []
    const action = last as JobAction
    const ticket = parseTicket(id)
    if (ticket === undefined || call.caller === undefined) return gone()
    const forbidden = hostRefusal(call.caller, ticket.agent, peer)
    if (forbidden !== undefined) return refusal(forbidden)
    const key = leaseKeyOf(id, call.caller)
    // The other gateway then takes over the assignment, so that a drain need not wait for it, or a channel carries it.
    if (call.canTake && (call.follows || this.#host.isLeaving) && this.#host.assignments.get(key)?.mayMove)
      return unreachable()
    const limit = new DecodeReservation(decoding)
    const hold = `${peer} ${call.hold}`
    const released = isWait(action, call.path) ? new AbortController() : undefined
    if (released !== undefined) this.#holds.set(hold, released)
    try {
      return await this.#apply(key, { ...call, action, body, limit, signal: released?.signal })
    } finally {
      this.#holds.delete(hold)
      limit.release()
    }
  }

  /** Resolves with the assignment's holder, or with undefined if the attempt is over. Without `from`, nothing moves. */
  #takeOver(
    key: string,
    caller: string,
    ticket: JobTicket,
    from: string | undefined,
    instance = () => this.#host.instanceOf(caller, ticket)
  ): Promise<string | undefined> {
    const { clock, takeOver } = this.#components
    const open = this.#takeovers.get(key)
    if (open !== undefined) return open
    const deadline = clock.monotonic() + STORE_MS
    const holder = takeOver({
      agent: ticket.agent,
      id: ticket.job!,
      key,
      from,
      instance,
      isReplayed: ticket.commands === true,
      isWanted: () => clock.monotonic() < deadline
    })
      .then((found) => {
        // A probe may be waiting behind the takeovers of thousands of jobs.
        this.#probe.at = clock.monotonic()
        return found
      })
      .catch((error: unknown) => {
        throw new MeshError('ERR_NO_QUORUM', `${(error as Error).message} Repeat the request.`, { cause: error })
      })
      .finally(() => this.#takeovers.delete(key))
    this.#takeovers.set(key, holder)
    return holder
  }
}

function unreachable(): WorkerAnswer {
  return refusal(new MeshError('ERR_OVERLOADED', 'This gateway cannot reach the job now. Repeat the request.'))
}
