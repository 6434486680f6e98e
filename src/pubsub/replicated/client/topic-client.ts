/** Calls the leader of the topics group, and waits for the group if there is none yet. */

import type { MeshError } from '../../../../protocols/errors.ts'
import { LEASE_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call } from '../../../../protocols/replicated-topics/messages.ts'
import { backoff } from '../../../base/core/retry.ts'
import { abortable, afterStall } from '../../../base/deadline.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import type { CompanionLocator } from '../../../consensus/companion-types.ts'
import { CallProgress } from '../../../consensus/paged/call-progress.ts'
import { type CallOptions, DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../../consensus/paged/leader-client.ts'
import type { PubSubEvent } from '../../common/types.ts'

export interface TopicClientComponents {
  readonly clock: Clock
  readonly leader: LeaderClient<Call>
  readonly locator: CompanionLocator
  emit(event: PubSubEvent): void
}

/** How long a closing subscription waits for the leader. It covers an election. */
export const LAST_CALLS_MS = 3_000

/** How long a new subscription waits for the group. It covers voters that start in the same deployment. */
const FIRST_CALL_MS = 60_000

/** An announcement ends the wait for a group at once. Only a group outside the membership view needs these searches. */
const FIRST_SEARCH_MS = 500
const MAX_SEARCH_MS = 15_000
/** The pause after an error that repeating the call at once would not cure. */
const REFUSED_MS = 2_000
/** It is longer than the leader holds a call, so that only a slow call needs a renewal. */
const RENEW_MS = 0.4 * LEASE_MS

export class TopicClient {
  readonly leader: LeaderClient<Call>
  readonly #components: TopicClientComponents
  /** The calls that wait for a group. */
  readonly #waiting = new Set<() => void>()
  #search: Timer | undefined
  #searches = 0
  /** Monotonic ms since when a group that was there has not answered. Infinity once that is reported. */
  #failingSince: number | undefined

  constructor(components: TopicClientComponents) {
    this.#components = components
    this.leader = components.leader
    components.locator.onChange(() => this.#review())
  }

  /** Like `LeaderClient.call`, and reports an outage. A call without a timeout sleeps while there is no group. */
  async call<Reply>(call: Call, options: CallOptions = {}): Promise<Reply> {
    const { timeout = options.stallTimeout, signal } = options
    const repeated = (): Promise<void> | undefined => {
      const { hasTarget } = this.leader
      if (hasTarget) this.#failingSince ??= this.#components.clock.monotonic()
      this.#reportOutage()
      if (hasTarget || timeout !== undefined) return undefined
      renewal?.cancel()
      return this.#nextSearch(signal).then(() => void (renewal = signal?.aborted ? undefined : keepLease()))
    }
    const keepLease = (): Timer | undefined =>
      call.op === 'pull' || call.op === 'hold' ? this.#keepLease(call.member) : undefined
    let renewal = keepLease()
    try {
      const reply = await this.leader.call<Reply>(call, { ...options, repeated })
      this.#failingSince = undefined
      return reply
    } finally {
      renewal?.cancel()
    }
  }

  /** A member's next call renews its lease, but must wait for the reply to this one. */
  #keepLease(member: number): Timer {
    const { clock } = this.#components
    const renew = (): void => {
      this.leader.attempt({ op: 'renew', member }).catch(() => {})
      timer = clock.after(RENEW_MS, renew)
    }
    let timer = clock.after(RENEW_MS, renew)
    return { cancel: () => timer.cancel() }
  }

  /** The first call of a subscription that needs the group. It reports a missing group long before it fails. */
  async firstCall<Reply>(call: Call, signal: AbortSignal): Promise<Reply> {
    const progress = new CallProgress()
    const movedAt = (): number => progress.movedAt
    const timer = afterStall(this.#components.clock, DEFAULT_TIMEOUT_MS, movedAt, () => this.#reportUnavailable())
    try {
      return await this.call<Reply>(call, { stallTimeout: FIRST_CALL_MS, progress, signal })
    } finally {
      timer.cancel()
    }
  }

  /** Like `call`, but it also outlasts refusals, and reports the first. It rejects if the signal aborts or one `isFinal`. */
  async insist<Reply>(
    call: Call,
    options: CallOptions & { readonly signal: AbortSignal },
    isFinal?: (error: MeshError) => boolean
  ): Promise<Reply> {
    const { clock, emit } = this.#components
    const { signal } = options
    for (let isReported = false; ; isReported = true) {
      try {
        signal.throwIfAborted()
        return await this.call<Reply>(call, options)
      } catch (error) {
        const { code, message } = error as MeshError
        if (signal.aborted || code === 'ERR_STOPPED' || isFinal?.(error as MeshError)) throw error
        if (!isReported) emit({ kind: 'replicated-log-unreadable', code, message })
        const { promise, resolve } = Promise.withResolvers<void>()
        const timer = clock.after(REFUSED_MS, resolve)
        await abortable(promise, signal).finally(() => timer.cancel())
      }
    }
  }

  #reportOutage(): void {
    const since = this.#failingSince
    if (since !== undefined && this.#components.clock.monotonic() - since >= DEFAULT_TIMEOUT_MS)
      this.#reportUnavailable()
  }

  #reportUnavailable(): void {
    if (this.#failingSince === Number.POSITIVE_INFINITY) return
    const { code, message } = this.leader.unavailable()
    this.#failingSince = Number.POSITIVE_INFINITY
    this.#components.emit({ kind: 'replicated-log-unreadable', code, message })
  }

  /** Resolves when a group is announced, at the next search, or when the signal aborts. */
  #nextSearch(signal: CallOptions['signal']): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const end = (): void => {
      signal?.removeEventListener('abort', end)
      this.#waiting.delete(end)
      if (this.#waiting.size === 0) this.#cancelSearch()
      resolve()
    }
    signal?.addEventListener('abort', end)
    this.#waiting.add(end)
    this.#scheduleSearch()
    return promise
  }

  #scheduleSearch(): void {
    if (this.#search !== undefined) return
    const { clock } = this.#components
    const delay = backoff(FIRST_SEARCH_MS, this.#searches++, MAX_SEARCH_MS)
    // In a mesh without voters, an idle node with a subscription searches for ever.
    this.#search = clock.after(delay < 1_000 ? delay : (clock.align?.(delay) ?? delay), () => {
      this.#search = undefined
      this.#reportOutage()
      this.#review()
      if (this.#waiting.size > 0) this.#scheduleSearch()
    })
  }

  #cancelSearch(): void {
    this.#search?.cancel()
    this.#search = undefined
    this.#searches = 0
  }

  #review(): void {
    if (this.#waiting.size > 0 && this.leader.hasTarget) for (const end of [...this.#waiting]) end()
  }
}
