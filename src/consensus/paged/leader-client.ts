/** Finds the leader of a paged group and calls it. */

import { MeshError } from '../../../protocols/errors.ts'
import type { AnyCall } from '../../../protocols/paged-groups/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import { type WaitBounds, withDeadline } from '../../base/deadline.ts'
import { Limiter } from '../../base/limiter.ts'
import type { Clock } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import type { Lane } from '../../links/types.ts'
import type { CompanionLocator } from '../companion-types.ts'
import type { AttemptOptions, CallChannel } from './call-channel.ts'
import { CallProgress } from './call-progress.ts'

/** How long a call without a `timeout` may lack progress. It covers a few elections. */
export const DEFAULT_TIMEOUT_MS = 10_000
/** How long one member has to answer before another is asked. It grows with each timeout in a row. */
const ATTEMPT_MS = 2_000
const MAX_ATTEMPT_MS = 30_000
/** A larger call is sent only to a member that has just shown that it leads, because a wrong guess uploads it twice. */
const UNCONFIRMED_BYTES = 2_048
const FIRST_DELAY_MS = 10
const MAX_DELAY_MS = 200
/** Further calls that the leader does not hold wait here, so that it keeps room for this node's submissions and reports. */
const MAX_READS = 256

/** In place of a reply: the call was over before it was sent. */
const SKIPPED = Symbol('skipped')

/** The errors after which another member, or a later call, may succeed. */
const TRANSIENT = new Set([
  'ERR_NOT_LEADER',
  'ERR_PROPOSAL_LOST',
  'ERR_LINK_CLOSED',
  'ERR_PEER_UNREACHABLE',
  'ERR_TIMEOUT',
  'ERR_OVERLOADED',
  'ERR_QUEUE_FULL',
  'ERR_BACKPRESSURE',
  'ERR_STOPPED'
])

export interface LeaderClientComponents<Call extends AnyCall> {
  readonly clock: Clock
  readonly channel: CallChannel<Call>
  readonly locator: CompanionLocator
}

export interface LeaderAttemptOptions extends AttemptOptions {
  /** Calls that share one of these keys reach the leader in order, whatever their sizes. */
  readonly order?: ReadonlySet<string> | undefined
}

/** An open call with an `order`. */
interface OrderedCall {
  readonly order: ReadonlySet<string>
  readonly lane: Lane
  readonly reply: Promise<unknown>
  /** Resolves when it is given to its link, unless that was at once. */
  readonly held: Promise<unknown> | undefined
}

export interface CallOptions extends WaitBounds, LeaderAttemptOptions {
  readonly body?: Uint8Array | undefined
  /** How long the call may lack progress, in ms. A `timeout` replaces it with a hard limit. */
  readonly stallTimeout?: number | undefined
  /** Ends the retries once it returns false. Unlike `timeout` and `signal`, it lets the open attempt finish. */
  isWanted?(): boolean
  /** Is called before each further attempt, which waits for the promise that it returns. */
  repeated?: ((error: MeshError) => unknown) | undefined
}

export class LeaderClient<Call extends AnyCall> {
  readonly #components: LeaderClientComponents<Call>
  readonly #reads = new Limiter(MAX_READS)
  readonly #pauses = new Set<() => void>()
  readonly #ordered = new Set<OrderedCall>()
  /** The calls that have a place in `#reads`, and when one was last answered, in monotonic ms. */
  readonly #reading = new Set<CallProgress>()
  #readAt = Number.NEGATIVE_INFINITY
  #leader: string | undefined
  /** The member whose last answer was that of a leader. */
  #confirmed: string | undefined
  #cursor = 0
  #timeouts = 0
  /** The leader's refusal, if that is why the last call failed. */
  #overload: MeshError | undefined
  #stopped = false

  constructor(components: LeaderClientComponents<Call>) {
    this.#components = components
  }

  /** The peer is known to lead. Calls that wait for another one start again. */
  follow(peer: string): void {
    const former = this.#leader
    this.#leader = peer
    if (former !== undefined && former !== peer) this.#components.channel.abandon(former)
  }

  /** Whether `attempt` has a member to call. */
  get hasTarget(): boolean {
    return this.#leader !== undefined || this.#components.locator.members().length > 0
  }

  get formingAt(): number {
    return this.#components.locator.formingAt()
  }

  /** Says why calls do not get through. */
  unavailable(): MeshError {
    return this.#overload ?? this.#components.locator.unavailable()
  }

  /** Calls the likeliest leader once. Rejects with an error for which `isTransient` may be true. */
  async attempt(call: Call, body?: Uint8Array, options: LeaderAttemptOptions = {}): Promise<unknown> {
    const { locator } = this.#components
    if (this.#stopped) throw stoppedError()
    const members = this.#leader === undefined ? locator.members() : []
    const peer = (this.#leader ??= members[this.#cursor++ % members.length])
    if (peer === undefined) throw new MeshError('ERR_NOT_LEADER', 'No member of the control plane is known.')
    try {
      const value = await this.#send(peer, call, body, options)
      this.#confirmed = peer
      this.#timeouts = 0
      this.#overload = undefined
      return value
    } catch (error) {
      this.#failed(peer, error as MeshError)
      throw error
    }
  }

  /** Lanes overtake each other. So a small call follows its predecessor's lane, and a large one awaits its reply. */
  #send(peer: string, call: Call, body: Uint8Array | undefined, options: LeaderAttemptOptions): Promise<unknown> {
    const { channel } = this.#components
    const { order, wait, progress } = options
    const timeout = backoff(ATTEMPT_MS, Math.floor(this.#timeouts / 2), MAX_ATTEMPT_MS)
    const precedes = (open: OrderedCall): boolean => open.order.values().some((key) => order!.has(key))
    const earlier = order === undefined ? [] : [...this.#ordered].filter(precedes)
    const lane = earlier.some((open) => open.lane === 'bulk') ? 'bulk' : (options.lane ?? channel.laneOf(peer, body))
    const waits = earlier.flatMap((open) => (open.lane === lane ? (open.held ?? []) : open.reply.catch(() => {})))
    if (peer !== this.#confirmed && (body?.length ?? 0) > UNCONFIRMED_BYTES) waits.push(channel.ping(peer, timeout))
    const send = (): Promise<unknown> => channel.call(peer, call, body, timeout, { lane, wait, progress })
    const held = waits.length === 0 ? undefined : Promise.all(waits)
    const reply = held?.then(send) ?? send()
    if (order === undefined) return reply
    const open = { order, lane, reply, held }
    this.#ordered.add(open)
    return reply.finally(() => this.#ordered.delete(open))
  }

  #failed(peer: string, error: MeshError): void {
    const { code, details } = error
    this.#overload = code === 'ERR_OVERLOADED' ? error : undefined
    if (this.#leader !== peer || code === 'ERR_OVERLOADED' || !TRANSIENT.has(code)) return
    this.#confirmed = undefined
    const hint = details?.['leader']
    if (code === 'ERR_TIMEOUT') this.#timeouts++
    this.#leader = typeof hint === 'string' && this.#components.locator.admits(hint) ? hint : undefined
  }

  isTransient(error: unknown): boolean {
    return !this.#stopped && TRANSIENT.has((error as MeshError).code)
  }

  /** The delay after `failures` failed calls in a row. */
  pause(failures: number): Promise<void> {
    if (this.#stopped) return Promise.resolve()
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#pauses.add(resolve)
    this.#components.clock.after(backoff(FIRST_DELAY_MS, failures - 1, MAX_DELAY_MS), resolve)
    return promise.finally(() => this.#pauses.delete(resolve))
  }

  /**
   * Repeats the call until the leader answers. Rejects with its refusal, `ERR_ABORTED` or `ERR_STOPPED`, or with the
   * reason why it is unavailable once the call has timed out or is no longer wanted.
   */
  async call<Reply>(call: Call, options: CallOptions = {}): Promise<Reply> {
    const { clock } = this.#components
    const {
      body,
      wait,
      order,
      timeout,
      stallTimeout,
      signal,
      isWanted,
      repeated,
      progress = new CallProgress()
    } = options
    let isQueued = false
    let hasEnded = signal?.aborted === true
    // Set while a limit refuses this call. The node's other calls may succeed meanwhile.
    let refusal: MeshError | undefined
    const late = (): MeshError =>
      (timeout === undefined ? undefined : progress.timeoutError()) ?? refusal ?? this.unavailable()
    const isOver = (): boolean => hasEnded || isWanted?.() === false
    const attempt = async (): Promise<unknown> =>
      isOver() ? SKIPPED : this.attempt(call, body, { wait, order, progress })
    const read = async (): Promise<unknown> => {
      if (isQueued) progress.movedAt = Math.max(progress.movedAt, this.#readAt)
      isQueued = false
      this.#reading.add(progress)
      try {
        const reply = await attempt()
        if (reply !== SKIPPED) this.#readAt = clock.monotonic()
        return reply
      } finally {
        this.#reading.delete(progress)
      }
    }
    const repeat = async (): Promise<unknown> => {
      for (let failures = 1; !isOver(); failures++) {
        try {
          isQueued = !wait && failures === 1
          const reply = await (wait ? attempt() : this.#reads.run(read))
          if (reply !== SKIPPED) return reply
        } catch (error) {
          if (this.#stopped) throw stoppedError()
          if (!this.isTransient(error)) throw error
          refusal = (error as MeshError).code === 'ERR_OVERLOADED' ? (error as MeshError) : undefined
          await this.pause(failures)
          if (!isOver()) await repeated?.(error as MeshError)
        }
      }
      if (!hasEnded) throw late()
      return undefined
    }
    // A call that waits for its first turn advances with those ahead of it.
    const movedAt = (): number =>
      isQueued ? Math.max(this.#readAt, ...this.#reading.values().map((ahead) => ahead.movedAt)) : progress.movedAt
    const bounds =
      timeout === undefined
        ? { timeout: stallTimeout, movedAt: () => Math.max(movedAt(), this.formingAt), signal }
        : { timeout: timeout === Number.POSITIVE_INFINITY ? undefined : timeout, signal }
    try {
      return (await withDeadline(repeat(), clock, bounds, late)) as Reply
    } finally {
      hasEnded = true
    }
  }

  stop(): void {
    this.#stopped = true
    for (const resume of this.#pauses) resume()
  }
}
