/** Chooses the voter that starts a recovery when too many voters were restored for an ordinary election. */

import { isPair } from './configuration.ts'
import { voteResult } from './quorum.ts'
import type { RaftView } from './raft.ts'
import type { Message, MessageOf } from './types.ts'

/** Ticks for which a restore notice is valid. */
const NOTICE_TICKS = 10
/** The same for an intact voter's pre-vote, which it repeats within two election timeouts. */
const PRE_VOTE_TICKS = 25

/**
 * Every voter without a leader reveals the end of its log: a restored one in its restore notices, and an intact one in
 * its pre-votes. Once the intact voters are no quorum, no log can grow. A voter that has heard from all the others
 * since then can tell whether its own log is the newest, and at most one voter finds that it is.
 */
export class RecoveryElection {
  readonly #raft: RaftView
  /** The latest restore notice or pre-vote of each peer, while it is valid. */
  readonly #heard = new Map<string, { readonly vote: MessageOf<'vote'>; readonly tick: number }>()
  #ticks = 0
  /** The tick since which a recovery has been needed. */
  #neededSince: number | undefined

  constructor(raft: RaftView) {
    this.#raft = raft
  }

  get needed(): boolean {
    return this.#neededSince !== undefined
  }

  /** Whether a restored voter is looking for the newest log. */
  get hasNotices(): boolean {
    return this.#heard.values().some(({ vote }) => vote.force)
  }

  /** The other voters, and the peers that campaign in a configuration that this log may lack. */
  get others(): string[] {
    const { id, configuration } = this.#raft
    const peers = new Set([...configuration.voters, ...configuration.outgoing, ...this.#heard.keys()])
    return [...peers].filter((peer) => peer !== id)
  }

  /** The other voters that have not revealed their log lately. */
  get silent(): string[] {
    return this.others.filter((peer) => !this.#heard.has(peer))
  }

  /** Whether a recovery is needed and this voter has the newest log. */
  get won(): boolean {
    return this.needed && this.others.every((peer) => this.#outranks(peer))
  }

  /** Takes a restore notice or a pre-vote. */
  heard(vote: MessageOf<'vote'>): void {
    this.#heard.set(vote.from, { vote, tick: this.#ticks })
  }

  tick(isRestored: boolean): void {
    this.#ticks++
    const restored = new Map<string, false>(isRestored ? [[this.#raft.id, false]] : [])
    for (const [peer, { vote, tick }] of this.#heard) {
      if (this.#ticks - tick > (vote.force ? NOTICE_TICKS : PRE_VOTE_TICKS)) this.#heard.delete(peer)
      else if (vote.force) restored.set(peer, false)
    }
    if (restored.size > 0 && this.#needsRecovery(restored)) this.#neededSince ??= this.#ticks
    else this.#neededSince = undefined
  }

  reset(): void {
    this.#heard.clear()
    this.#neededSince = undefined
  }

  #needsRecovery(restored: ReadonlyMap<string, false>): boolean {
    const { log, configuration } = this.#raft
    if (configuration.voters.every((peer) => restored.has(peer))) return true
    // A restored voter may vote for its only peer, and in a new group.
    if (isPair(configuration) || log.last === 0) return false
    return voteResult(configuration, restored) === 'lost'
  }

  /** Peer IDs break ties. */
  #outranks(peer: string): boolean {
    const { id, log } = this.#raft
    const heard = this.#heard.get(peer)
    if (heard === undefined || heard.tick < this.#neededSince!) return false
    const lead = log.lastTerm - heard.vote.lastTerm || log.last - heard.vote.lastIndex
    return lead === 0 ? id < peer : lead > 0
  }
}

export function isRestoreNotice(message: Message): boolean {
  return message.kind === 'vote' && message.pre && message.force
}
