import type { DialScheduler } from './dial-scheduler.ts'
import type { MembershipView } from './view/view.ts'

/** Tracks how much of this node's state its peers have acknowledged. Joining, registering and leaving wait on it. */
export class AnnouncementTracker {
  readonly #view: MembershipView
  readonly #dialer: DialScheduler
  /** The first join attempt has ended: views were exchanged with every peer reached through bootstrap. */
  #joined = false
  /** Deadline of the first join attempt, in monotonic ms. */
  #joinBy = Number.POSITIVE_INFINITY

  constructor(view: MembershipView, dialer: DialScheduler) {
    this.#view = view
    this.#dialer = dialer
  }

  /** Starts the first join attempt. Called once the local record is signed. */
  begin(): void {
    this.#joinBy = this.#view.now + this.#view.options.failureTimeout
  }

  /** Checks whether the first join attempt has ended. */
  checkJoined(): void {
    const { sink, now, ready } = this.#view
    if (this.#joined || !ready) return
    if (now < this.#joinBy && !this.isSettled) return
    this.#joined = true
    sink.push({ kind: 'progress' })
  }

  /** True once the first bootstrap dials have ended, and every contact has exchanged views, declined or timed out. */
  get isSettled(): boolean {
    const contacts = this.#view.contacts.values()
    return (
      !this.#dialer.joining &&
      contacts.every((contact) => contact.exchanged || contact.declined || contact.unresponsive)
    )
  }

  /**
   * The number of contacts with a completed two-way view exchange. In a sparse overlay it also counts the members
   * learned through them.
   */
  get exchanged(): number {
    let count = 0
    for (const contact of this.#view.contacts.values()) if (contact.exchanged) count++
    return count > 0 && this.#view.sparse ? Math.max(count, this.#view.live) : count
  }

  /**
   * The highest local version that every live member has acknowledged. It is 0 during the first join attempt, and
   * infinite if there is no member to wait for.
   *
   * A new member holds it at 0 until it has connected and sent its own entries, because a newly registered agent
   * may call that member's agents at once. After one failure timeout, dissemination through other members takes over.
   */
  get version(): number {
    const { known, contacts, now, options, ready, sparse } = this.#view
    if (ready && !this.#joined) return 0
    let version = Number.POSITIVE_INFINITY
    for (const peer of (sparse ? contacts : known).keys()) {
      const [member, contact] = [known.get(peer), contacts.get(peer)]
      if (!member?.isLive) continue
      if (!sparse && !contact?.received && now - member.since < options.failureTimeout) return 0
      if (contact && !contact.declined && !contact.unresponsive) version = Math.min(version, contact.acked)
    }
    return version
  }

  /** True once every contact has acknowledged the leave notice. */
  get hasLeft(): boolean {
    const { contacts, leaving } = this.#view
    return leaving && [...contacts.values()].every((contact) => contact.confirmed || contact.unresponsive)
  }
}
