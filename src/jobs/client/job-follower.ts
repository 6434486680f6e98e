/** Fetches the new progress of many jobs with one call. */

import { decodeNews, encodeWaits } from '../../../protocols/replicated-jobs/call-codec.ts'
import { MAX_FOLLOWED, POLL_MS } from '../../../protocols/replicated-jobs/constants.ts'
import type { Actor, Call, JobNews, PollReply, Wait } from '../../../protocols/replicated-jobs/messages.ts'
import type { Clock } from '../../base/ports.ts'
import type { LeaderClient } from '../../consensus/paged/leader-client.ts'

/** The calls that the leader holds for this node at a time. */
const MAX_OPEN = 256

export interface Followed extends Wait, Pick<Actor, 'noAdmin'> {
  isWanted(): boolean
  /** Without parts, the caller has to poll: its job has other news or none, or no other job shares its call. */
  resolve(parts: PollReply['parts'], isFinished?: boolean): void
}

const NO_PARTS: PollReply['parts'] = []

/**
 * The jobs that get parts from one commit ask for more in the same event loop iteration, and then share a call. A job
 * without news in its reply leaves the others, so a stream never pays for jobs that have become quiet.
 *
 * This is only a shortcut. The leader keeps nothing between calls, and a `poll` deals with every failure.
 */
export class JobFollower {
  readonly #clock: Clock
  readonly #client: LeaderClient<Call>
  #due: Followed[] = []
  #open = 0

  constructor(clock: Clock, client: LeaderClient<Call>) {
    this.#clock = clock
    this.#client = client
  }

  add(job: Followed): void {
    if (this.#due.push(job) === 1) this.#clock.endOfIteration(() => this.#sendDue())
  }

  #sendDue(): void {
    const due = this.#due
    const size = Math.ceil(due.length / Math.ceil(due.length / MAX_FOLLOWED))
    this.#due = []
    for (let at = 0; at < due.length; at += size) void this.#follow(due.slice(at, at + size))
  }

  async #follow(jobs: Followed[]): Promise<void> {
    const mayCall = this.#open < MAX_OPEN
    let waiting = jobs
    this.#open++
    while (mayCall && waiting.length > 1) {
      const news = await this.#call(waiting)
      if (news.length === 0) break
      const left: (Followed | undefined)[] = waiting
      for (const { position, isFinished, parts } of news) {
        left[position]?.resolve(parts, isFinished)
        left[position] = undefined
      }
      const rest = left.filter((job) => job !== undefined)
      waiting = rest.filter((job) => job.isWanted() || job.resolve(NO_PARTS))
      if (rest.length === left.length) break
    }
    this.#open--
    for (const job of waiting) job.resolve(NO_PARTS)
  }

  /** Resolves with no news after a failure. */
  async #call(jobs: readonly Followed[]): Promise<JobNews[]> {
    const call = { op: 'follow', noAdmin: jobs.some(({ noAdmin }) => noAdmin) || undefined } as const
    try {
      const reply = await this.#client.attempt(call, encodeWaits(jobs as Followed[]), { wait: POLL_MS, lane: 'normal' })
      return decodeNews(reply as Uint8Array)
    } catch {
      return []
    }
  }
}
