/** Chooses the member of a queue group that takes a totally ordered publication. */

import type { Assignee } from '../../consensus/total-order/sequence-reader.ts'
import { randomId } from '../common/random-id.ts'
import type { WayContext } from '../way.ts'
import { memberKey, type QueueGroup, type QueueMember } from './core/queue-group.ts'
import type { LogPosition, UnreadPublication } from './core/unread-publications.ts'

/**
 * All members read the publication from a log, each at its own time and with its own view of the group. They can agree
 * only on a choice that is in the log entry, so the publisher makes it.
 */
export class OrderedAssignment {
  readonly assignee: Assignee
  readonly #c: WayContext
  readonly #group: () => QueueGroup
  readonly #member: QueueMember | undefined
  readonly #token: number = 0
  #copy: UnreadPublication | undefined
  #isRead = false

  /** Without `candidates`, the publication goes to the backlog. `group` also schedules a dispatch. */
  constructor(context: WayContext, queue: string, candidates: readonly QueueMember[], group: () => QueueGroup) {
    this.#c = context
    this.#group = group
    const member = (this.#member = candidates[randomId(context.rng) % candidates.length])
    if (member !== undefined) this.#token = context.acknowledgements.ask([member.peer], this.#acknowledged)
    this.assignee = [queue, member?.member ?? null, this.#token]
  }

  /** A peer that is gone counts as having answered with no subscribers. */
  readonly #acknowledged = (_: string, subscribers: number): void => {
    this.#isRead = subscribers > 0
    if (this.#isRead && this.#copy !== undefined)
      this.#group().wasRead(this.#member!, this.#copy, this.#c.clock.monotonic())
  }

  /** `position` is undefined if the entry that members read may lack `assignee`, so that no acknowledgement is due. */
  committed(topic: string, bytes: Uint8Array, position: LogPosition | undefined): void {
    const member = this.#member
    const now = this.#c.clock.monotonic()
    if (member === undefined) this.#group().push(topic, bytes, now)
    else if (position === undefined) this.cancel()
    else {
      const removed = (): void => this.cancel()
      this.#copy = {
        ...position,
        member: memberKey(member.peer, member.member),
        topic,
        bytes,
        committedAt: now,
        removed
      }
      if (this.#isRead) this.#group().wasRead(member, this.#copy, now)
      else this.#group().keepUnread(member, this.#copy, now)
    }
  }

  cancel(): void {
    this.#c.acknowledgements.forget(this.#token)
  }
}
