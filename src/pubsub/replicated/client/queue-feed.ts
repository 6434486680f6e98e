/** Connects one member of a queue group to the group's dispatcher on the leader. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { QueueAssignment, QueueOutcome, QueueReport } from '../../../../protocols/publish-subscribe/messages.ts'
import { encodeReport } from '../../../../protocols/publish-subscribe/queue-codec.ts'
import { decodePublications, encodeMemberReport } from '../../../../protocols/replicated-topics/call-codec.ts'
import { MAX_ITEMS, POLL_MS, REPLICATED_LOG } from '../../../../protocols/replicated-topics/constants.ts'
import type { Call, Cursor, MemberCall, PullReply } from '../../../../protocols/replicated-topics/messages.ts'
import { NOT_OWNER } from '../../../base/core/control-plane.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { replicatedGapError } from '../../common/gaps.ts'
import type { SteadyClock } from '../../common/steady-clock.ts'
import type { LogStart } from '../../log/log-start.ts'
import type { QueueSubscription } from '../../queue/queue-subscription.ts'
import { READY_TIMEOUT_MS, waitReady } from '../wait-ready.ts'
import { type Locate, locateEnd, locateFrom } from './log-start.ts'
import { LAST_CALLS_MS, type TopicClient } from './topic-client.ts'

export interface QueueFeedComponents {
  readonly clock: Clock
  readonly steady: SteadyClock
  readonly client: TopicClient
  readonly subscription: QueueSubscription
  readonly caller: MemberCall & { readonly queue: string }
  readonly from: LogStart
  /** Whether the application asked for a replicated position. Otherwise the member also works without a group. */
  readonly durable: boolean
}

/** A publication that this member has been given. `after` is its sequence number. */
interface Received extends Cursor {
  readonly session: number
}

/**
 * To the member, the dispatcher is one more publisher. This class adds what outlasts a dispatcher: it reports by
 * sequence number what the member holds and has finished, until a leader has committed that.
 */
export class QueueFeed {
  /** Resolves once the group has the member. Only a durable member waits for long, and fails if the leader refuses. */
  readonly ready: Promise<void>
  readonly #c: QueueFeedComponents
  readonly #held = new Set<Received>()
  readonly #done = new Set<Received>()
  /** Ends the reports once the member has waited long enough for them to close. */
  readonly #reports = new AbortController()
  #unsent: QueueReport[] = []
  #session = 0
  #serial = 0
  #seenGap = 0
  /** Where the group starts if the leader does not have it. */
  #start: Cursor | undefined
  #isDue = false
  #reporting: Promise<void> | undefined
  #hasCalled: boolean
  /** Set if `ready` has resolved without an answer of the leader. */
  #isLate: boolean
  /** Set if the member had long been open when the leader first answered. Members that start together report no gap. */
  #isOwed = false

  constructor(components: QueueFeedComponents) {
    const { clock, client, subscription, durable } = components
    this.#c = components
    this.#hasCalled = client.leader.hasTarget
    this.#isLate = !durable && !this.#hasCalled
    subscription.onLogReport = (report) => this.#queueReport(report)
    const joined = this.#join()
    joined.then(() => this.#follow()).catch((error) => subscription.fail(error))
    if (durable) this.ready = joined
    else if (!this.#hasCalled) this.ready = Promise.resolve()
    else {
      this.ready = new Promise((resolve, reject) => {
        const tried = joined.catch((error: MeshError) => (isForeign(error) ? reject(error) : undefined))
        void waitReady(tried, clock, () => (this.#isLate = true)).then(resolve)
      })
    }
  }

  #call<Reply>(call: Call, wait: number): Promise<Reply> {
    const { client, subscription, durable } = this.#c
    const { signal } = subscription
    if (durable && this.#session === 0) return client.firstCall(call, signal)
    // The member would otherwise take the ordinary publications of another owner's group.
    return client.insist(call, { wait, signal }, (error) => this.#session === 0 && isForeign(error))
  }

  async #join(): Promise<void> {
    const { steady, from } = this.#c
    const created = steady.now()
    const locate: Locate = (call) => this.#call(call, 0)
    const age = (): number | undefined => (this.#isLate ? steady.now() - created : undefined)
    const end = async (): Promise<Cursor> => {
      const { after, run } = await locateEnd(locate, age)
      this.#isOwed = (age() ?? 0) >= READY_TIMEOUT_MS
      return { after, run }
    }
    this.#start = await (locateFrom(from, locate) ?? end())
    await this.#pull()
  }

  async #follow(): Promise<void> {
    while (!this.#c.subscription.signal.aborted) await this.#pull()
  }

  async #pull(): Promise<void> {
    const { subscription, caller, durable } = this.#c
    const start = { after: this.#start?.after, run: this.#start?.run, since: this.#start?.since }
    const known = { session: this.#session, serial: this.#serial, owed: this.#isOwed, ...start }
    const call = { op: 'pull', ...caller, durable, acknowledges: subscription.acknowledges, ...known } as const
    const reply = await this.#call<PullReply>(call, POLL_MS)
    const { session, serial, after, run, assignments, gap } = reply
    if (subscription.signal.aborted) return
    this.#hasCalled = true
    this.#serial = serial
    this.#start = subscription.acknowledges ? { after, run } : undefined
    if (session !== this.#session) {
      this.#session = session
      this.#unsent = []
      this.#seenGap = 0
      this.#schedule()
    }
    if (gap !== undefined) {
      subscription.gapOrdered(() => {
        if (session === this.#session) this.#seenGap = serial
        this.#schedule()
        return replicatedGapError(gap)
      })
    }
    for (const { round, mode, tags, publications } of assignments) {
      const messages = decodePublications(publications).map(({ sequence, publisher, topic, bytes }, i) => {
        const received = { after: sequence, run, session }
        const ended = (outcome: QueueOutcome): void => this.#ended(received, outcome)
        this.#held.add(received)
        return {
          tag: tags[2 * i]!,
          redeliveries: tags[2 * i + 1]!,
          topic,
          bytes,
          publisher,
          isCommitted: true,
          cursor: received,
          ended
        }
      })
      const assignment = { session, member: caller.member, round, mode: mode as QueueAssignment['mode'], messages }
      subscription.assigned(REPLICATED_LOG, assignment)
    }
  }

  /** A finished publication counts as held until it is committed, so that no dispatcher assigns it meanwhile. */
  #ended(received: Received, outcome: QueueOutcome): void {
    if (outcome === 'done') this.#done.add(received)
    else this.#held.delete(received)
    if (outcome === 'done' || received.session !== this.#session) this.#schedule()
  }

  #queueReport(report: QueueReport): void {
    if (report.session !== this.#session) return
    this.#unsent.push(report)
    this.#schedule()
  }

  #schedule(): void {
    this.#isDue = true
    this.#reporting ??= this.#report()
  }

  /** One report is open at a time, so they arrive in order. */
  async #report(): Promise<void> {
    const { clock, client, caller } = this.#c
    const { signal } = this.#reports
    while (this.#isDue && !signal.aborted) {
      await new Promise<void>((resolve) => clock.endOfIteration(resolve))
      const session = this.#session
      const reports = this.#unsent.splice(0, MAX_ITEMS).map(encodeReport)
      const done = [...this.#done.values().take(MAX_ITEMS)]
      const held = [
        ...this.#held
          .values()
          .filter((one) => one.session !== session)
          .take(MAX_ITEMS)
      ]
      this.#isDue = this.#unsent.length > 0 || this.#done.size > done.length
      const body = encodeMemberReport({ session, seenGap: this.#seenGap, reports, held, done })
      await client.insist({ op: 'report', ...caller }, { body, signal }).catch(() => this.#reports.abort())
      for (const received of done) {
        this.#done.delete(received)
        this.#held.delete(received)
      }
    }
    this.#reporting = undefined
  }

  /** Call once the member has closed. Resolves when the leader has its last report, or has not answered in time. */
  async close(): Promise<void> {
    const { clock, client, caller } = this.#c
    const leave = async (): Promise<void> => {
      await this.#reporting
      const { signal } = this.#reports
      if (this.#hasCalled && !signal.aborted) await client.call({ op: 'release', ...caller, forget: false }, { signal })
    }
    await withDeadline(leave(), clock, { timeout: LAST_CALLS_MS }).catch(() => {})
    this.#reports.abort()
  }
}

function isForeign({ code, message }: MeshError): boolean {
  return code === 'ERR_FORBIDDEN' && message.includes(NOT_OWNER)
}
