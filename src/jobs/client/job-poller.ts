/** Waits for news of jobs, at a cost that does not grow with the number of other waiters. */

import type { MeshError } from '../../../protocols/errors.ts'
import { encodeWaits } from '../../../protocols/replicated-jobs/call-codec.ts'
import { FIRST_POLL_MS, MAX_WAITS, POLL_MS } from '../../../protocols/replicated-jobs/constants.ts'
import type { Call, PollReply, Wait, WireRecord } from '../../../protocols/replicated-jobs/messages.ts'
import { withDeadline } from '../../base/deadline.ts'
import { Limiter } from '../../base/limiter.ts'
import type { Clock } from '../../base/ports.ts'
import { CallProgress } from '../../consensus/paged/call-progress.ts'
import { DEFAULT_TIMEOUT_MS, type LeaderClient } from '../../consensus/paged/leader-client.ts'
import type { WaitOptions } from '../../messaging/types.ts'
import { isFinished, SKIP_PROGRESS, seenOf } from '../records.ts'
import { type Followed, JobFollower } from './job-follower.ts'

export type PollCall = Extract<Call, { op: 'poll' }>

export interface PollOptions extends WaitOptions {
  /** Makes the error for a timeout during which the leader has answered. */
  readonly late?: (() => MeshError) | undefined
  /** The record of a job whose last reply has had all its new parts. The reply may repeat it, unless the state changes. */
  readonly streaming?: WireRecord | undefined
}

/** The polls that the leader holds for this node at a time. */
const MAX_HELD = 256
/** Further `wait` and `poll` calls queue, so that the leader keeps room for this node's submissions and reports. */
const MAX_OPEN_GROUPS = 768
const MAX_OPEN_POLLS = 4_096
/** With a shorter timeout, a first poll is not held. The timeout's error names the state that it has returned. */
const MIN_HELD_TIMEOUT_MS = 1_000

interface Waiter extends Wait {
  isWanted(): boolean
  reached(isReachable: boolean): void
  wake(): void
}

/** Waiters that share one open `wait` call. A new call of the group replaces the last one. */
interface Group {
  readonly number: number
  readonly waiters: Set<Waiter>
  serial: number
  isDue: boolean
}

/**
 * A waiter first gets a held `poll` of its own, which answers in one round trip. If that ends without news, or if too
 * many are open, it joins a group. It polls again only when its job has news.
 */
export class JobPoller {
  readonly #clock: Clock
  readonly #client: LeaderClient<Call>
  readonly #follower: JobFollower
  readonly #groups: Group[] = []
  readonly #open = new Limiter(MAX_OPEN_GROUPS)
  readonly #polls = new Limiter(MAX_OPEN_POLLS)
  #held = 0

  constructor(clock: Clock, client: LeaderClient<Call>) {
    this.#clock = clock
    this.#client = client
    this.#follower = new JobFollower(clock, client)
  }

  poll(call: PollCall, { timeout, signal, late, streaming }: PollOptions): Promise<PollReply> {
    if (call.seen === undefined) return this.#first(call, timeout, signal)
    let isWanted = !signal?.aborted
    let isReachable = true
    const reached = (hasAnswered: boolean): boolean => (isReachable = hasAnswered)
    const progress = new CallProgress()
    const timedOut = (): MeshError =>
      progress.timeoutError() ?? (isReachable && late ? late() : this.#client.unavailable())
    const bounds = { timeout: timeout === Number.POSITIVE_INFINITY ? undefined : timeout, signal }
    const wanted = (): boolean => isWanted
    const poll = (): Promise<PollReply> => this.#poll(call, wanted, reached, progress)
    const reply = streaming === undefined ? poll() : this.#follow(call, streaming, wanted, poll)
    return withDeadline(reply, this.#clock, bounds, timedOut).finally(() => (isWanted = false))
  }

  #follow(
    call: PollCall,
    record: WireRecord,
    isWanted: () => boolean,
    poll: () => Promise<PollReply>
  ): Promise<PollReply> {
    const { agent, id, after, seen, caller, noAdmin } = call
    return new Promise((settle) => {
      // A reply that lacks its `last` part makes the caller poll, which a finished job needs for its record.
      const resolve: Followed['resolve'] = (parts, isFinished) =>
        settle(parts.length === 0 ? poll() : { record, parts, last: isFinished ? Infinity : parts.at(-1)!.sequence })
      this.#follower.add({ agent, id, after: after!, seen: seen!, caller, noAdmin, isWanted, resolve })
    })
  }

  /** A wait for a result lets the leader hold its first call briefly, so that a quick job needs no second one. */
  #first(call: PollCall, timeout: number | undefined, signal: WaitOptions['signal']): Promise<PollReply> {
    const bounds = { timeout, stallTimeout: DEFAULT_TIMEOUT_MS, signal }
    const mayHold =
      call.after === undefined && (timeout ?? DEFAULT_TIMEOUT_MS) >= MIN_HELD_TIMEOUT_MS && this.#held < MAX_HELD
    if (!mayHold) return this.#client.call(call, bounds)
    this.#held++
    return this.#client
      .call<PollReply>({ mayHold, ...call }, { ...bounds, wait: FIRST_POLL_MS })
      .finally(() => this.#held--)
  }

  /** `reached` is told whether the leader answers meanwhile. The reply may have no news. */
  async #poll(
    call: PollCall,
    isWanted: () => boolean,
    reached: Waiter['reached'],
    progress: CallProgress
  ): Promise<PollReply> {
    const { agent, id, after, seen, caller } = call
    const options = { wait: POLL_MS, progress, isWanted, repeated: () => reached(false) }
    const hold = (held: PollCall): Promise<PollReply> => this.#polls.run(() => this.#client.call(held, options))
    if (this.#held < MAX_HELD) {
      this.#held++
      const reply = await hold(call).finally(() => this.#held--)
      const { record, last } = reply
      if (record === undefined || seenOf(record) !== seen || isFinished(record.state) || last > (after ?? last))
        return reply
      reached(true)
    }
    const wait = { agent, id, after: after ?? SKIP_PROGRESS, seen: seen!, caller }
    await new Promise<void>((wake) => this.#join({ ...wait, isWanted, reached, wake }))
    return hold({ ...call, after: wait.after })
  }

  #join(waiter: Waiter): void {
    const groups = this.#groups
    let group = groups.findLast(({ waiters }) => waiters.size < MAX_WAITS)
    if (group === undefined)
      groups.push((group = { number: groups.length, waiters: new Set(), serial: 0, isDue: false }))
    group.waiters.add(waiter)
    this.#schedule(group)
  }

  #schedule(group: Group): void {
    if (group.isDue) return
    group.isDue = true
    this.#clock.endOfIteration(() => void this.#open.run(() => this.#wait(group)))
  }

  async #wait(group: Group, failures = 0): Promise<void> {
    const client = this.#client
    const serial = ++group.serial
    group.isDue = false
    for (const waiter of group.waiters) if (!waiter.isWanted()) group.waiters.delete(waiter)
    const waiters = [...group.waiters]
    if (waiters.length === 0) return
    let woken = waiters
    try {
      const news = (await client.attempt({ op: 'wait', group: group.number }, encodeWaits(waiters), {
        wait: POLL_MS,
        lane: 'normal'
      })) as number[]
      woken = news.map((position) => waiters[position]!)
      for (const waiter of waiters) waiter.reached(true)
    } catch (error) {
      if (client.isTransient(error)) {
        await client.pause(failures + 1)
        if (serial !== group.serial) return
        for (const waiter of waiters) waiter.reached(false)
        return this.#wait(group, failures + 1)
      }
      // The waiters' own polls report any error that concerns them.
    }
    for (const waiter of woken) if (group.waiters.delete(waiter)) waiter.wake()
    if (serial === group.serial) this.#schedule(group)
  }
}
