/** Decides which orphans may move between nodes. An orphan is a work item that a member held when its publisher ended. */

import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { AssignedMessage, QueueAssignment } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { WayContext } from '../way.ts'

/**
 * The link does not prove an orphan's publisher. A node trusts a peer that may read the
 * topic if it has seen the publisher end. For a publisher that it does not know, the peer must also be allowed to publish.
 */
export class OrphanPolicy {
  readonly #c: WayContext
  /** Wall-clock ms, like incarnations. */
  readonly #endedAt: BoundedMap<string, number>

  constructor(context: WayContext) {
    this.#c = context
    this.#endedAt = new BoundedMap(context.limits.publishers)
  }

  ended(publisher: string): void {
    this.#endedAt.touch(publisher, this.#c.clock.now())
  }

  /** Whether a node that began at `since` trusts the sender. */
  #trusts(sender: string, publisher: string, topic: string, since = 0): boolean {
    const { self, view, clock, limits, admission } = this.#c
    if ((this.#endedAt.get(publisher) ?? 0) > Math.max(since, clock.now() - limits.queue.retention)) return true
    return (
      publisher !== self &&
      !view.knows(publisher) &&
      !view.isAbsent(publisher) &&
      !view.isMeshCrowded &&
      admission.allows('publish', sender, topic)
    )
  }

  /** A protected message stays, because another member could no longer fetch its keys. */
  canMove({ publisher, bytes }: Required<AssignedMessage>): boolean {
    try {
      return (this.#c.codec.header(bytes, publisher) as WireMessage).declaredSecurity?.proof === undefined
    } catch {
      return false
    }
  }

  isTakenBy(peer: string, publisher: string, topic: string): boolean {
    const { self, view } = this.#c
    return peer === self || (view.knows(peer) && this.#trusts(self, publisher, topic, view.incarnationOf(peer)))
  }

  /** Attributes untrusted orphans to the sender. The member then reports them as malformed, because of their source. */
  admit(sender: string, assignment: QueueAssignment): QueueAssignment {
    const { admission } = this.#c
    // An orphan can arrive before the news that its publisher has left.
    if (assignment.mode === 'handover') this.ended(sender)
    const messages = assignment.messages.map((message) => {
      const { publisher, topic } = message
      if (publisher === undefined) return message
      if (!this.#trusts(sender, publisher, topic) || !admission.reads(sender, topic))
        return { ...message, publisher: sender }
      // The sender may have stopped by the time that the message is read.
      admission.awaitsRole(publisher, sender)
      return message
    })
    return { ...assignment, messages }
  }
}
