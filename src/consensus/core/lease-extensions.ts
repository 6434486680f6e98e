/** Bounds when an earlier leader can last have renewed a lease without a log entry. */

import { quorumReached } from './raft/quorum.ts'
import type { Configuration, Message } from './raft/types.ts'

/**
 * A leader may renew a lease outside its log, and its successor cannot see that in the log. Such an extension needs a
 * heartbeat round, whose heartbeats are marked, so a majority has witnessed it. Each voter puts the age of the last
 * extension that it has witnessed into its vote. The two majorities overlap, so the winner learns an upper bound.
 *
 * Only ages cross the network, so wall clocks do not matter. A replica's start counts as an extension, because it
 * has forgotten the earlier ones. So does a change of members, because the new majority may have seen none.
 */
export class LeaseExtensions {
  readonly #self: string
  /** All times are in monotonic ms. */
  #witnessedAt: number
  #configuration: Configuration | undefined
  /** The extensions that wait for their heartbeat round. */
  #pending = 0
  /** What each voter had witnessed when it answered this replica's candidacy for `#term`. */
  readonly #reported = new Map<string, number>()
  #term = 0
  /** The members at that candidacy. */
  #electorate: Configuration | undefined
  /** A time after that election, which stands in for a missing vote. */
  #ledAt: number | undefined

  constructor(self: string, now: number) {
    this.#self = self
    this.#witnessedAt = now
  }

  /** Heartbeats are marked from `begin` until `end`. */
  begin(now: number): void {
    const { voters = [], outgoing = [] } = this.#configuration ?? {}
    this.#pending++
    // A sole voter can only succeed itself, and its own timers include the extension.
    if (voters.length !== 1 || outgoing.length > 0) this.#witnessedAt = now
  }

  end(): void {
    this.#pending--
  }

  /** Call it regularly, and before a message is sent. */
  observe(configuration: Configuration, now: number): void {
    if (this.#configuration !== undefined && configuration !== this.#configuration) this.#witnessedAt = now
    this.#configuration = configuration
  }

  /** Returns the message to send in its place. */
  outgoing(message: Message, now: number): Message {
    if (message.kind === 'heartbeat' && this.#pending > 0) return { ...message, extendsLease: true }
    if (message.kind === 'vote-reply') return { ...message, extensionAge: Math.floor(now - this.#witnessedAt) }
    if (message.kind === 'vote' && !message.pre && message.term !== this.#term) {
      this.#term = message.term
      this.#electorate = this.#configuration
      this.#ledAt = undefined
      this.#reported.clear()
      this.#reported.set(this.#self, this.#witnessedAt)
    }
    return message
  }

  incoming(message: Message, now: number): void {
    if (message.kind === 'heartbeat' && message.extendsLease) this.#witnessedAt = now
    else if (message.kind === 'vote-reply' && !message.pre && message.term === this.#term)
      this.#reported.set(message.from, now - (message.extensionAge ?? 0))
  }

  /** The bound for the leader of `term`. Any majority proves one, so a late vote can lower it. */
  latestBefore(term: number, now: number): number {
    // A sole voter asks for no votes.
    if (term !== this.#term) return this.#witnessedAt
    const ledAt = (this.#ledAt ??= now)
    return -quorumReached(this.#electorate!, (voter) => -(this.#reported.get(voter) ?? ledAt))
  }
}

export function concernsExtensions({ kind }: Message): boolean {
  return kind === 'heartbeat' || kind === 'vote' || kind === 'vote-reply'
}
