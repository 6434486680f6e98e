/** Remembers what the expired positions of queue groups have dropped, so that a group's next member gets a gap. */

import { MAX_CONSUMERS } from '../../../../protocols/replicated-topics/constants.ts'
import type { Gap } from '../../../../protocols/replicated-topics/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { intersects } from '../../../base/core/topic-pattern.ts'
import { type Consumer, finishedOf } from '../core/topic-table.ts'

interface Backlog {
  readonly pattern: string
  /** The position had finished the publications up to this one. */
  readonly after: number
  readonly messages: number
  /** In the log's time. */
  readonly at: number
  /** The member that is told. Its first call may be repeated. */
  heir?: string
}

/** A group that gains a member later than this counts as a new group. */
const EXPIRY_MS = 24 * 3_600_000

/** It is not replicated, like the losses that a publisher holds for a group. */
export class ExpiredBacklogs {
  /** By the name of the group. */
  readonly #backlogs = new BoundedMap<string, Backlog[]>(MAX_CONSUMERS)

  add(consumer: Consumer, messages: number, now: number): void {
    const { queue, pattern } = consumer
    const others = this.#of(queue, now).filter((one) => one.pattern !== pattern)
    this.#backlogs.touch(queue, [...others, { pattern, after: finishedOf(consumer), messages, at: now }])
  }

  #of(queue: string, now: number): Backlog[] {
    return this.#backlogs.get(queue)?.filter(({ at }) => now - at < EXPIRY_MS) ?? []
  }

  /** A member that was only cut off brings its cursor, and the new position then has the backlog again. */
  gapFor(member: string, { queue, pattern, start }: Consumer, now: number): Gap | undefined {
    const backlogs = this.#of(queue, now).filter(
      (one) => intersects(one.pattern, pattern) && (one.heir ??= member) === member
    )
    const messages = backlogs.reduce((sum, one) => sum + (start > one.after ? one.messages : 0), 0)
    return messages > 0 ? { reason: 'no-members', messages } : undefined
  }
}
