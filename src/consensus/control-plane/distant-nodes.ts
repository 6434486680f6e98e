/** Finds the control plane's nodes in a mesh that is larger than the membership view. */

import { decodeAnnouncement, INQUIRY, InquiryKind } from '../../../protocols/consensus/inquiry.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Directory } from '../../directory/types.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { Announcements } from './announcements.ts'

export interface DistantNodesComponents {
  readonly self: string
  readonly clock: Clock
  readonly links: Links
  readonly membership: Membership
  readonly directory: Pick<Directory, 'provide' | 'find'>
  readonly announcements: Announcements
}

/** No agent can have this name. */
const DIRECTORY_KEY = 'phoenix/control-plane'
const ASK_INTERVAL_MS = 1_000
const ANSWER_TIMEOUT_MS = 5_000
const SEARCH_INTERVAL_MS = 5_000
/** The limit on unanswered questions. */
const MAX_ASKED = 128
const EMPTY = new Uint8Array()

/**
 * Nodes that announce themselves also register in the directory. A node with a full view looks them up there and asks
 * them for their announcements, for as long as it keeps calling `refresh`. In a smaller mesh this sends nothing.
 */
export class DistantNodes implements LinkHandler {
  readonly protocol = INQUIRY
  readonly lanes = ['control'] as const
  readonly #components: DistantNodesComponents
  /** The timeouts of unanswered questions, by peer. */
  readonly #asked = new Map<string, Timer>()
  #search: AbortController | undefined
  #askedAt = Number.NEGATIVE_INFINITY
  #searchedAt = Number.NEGATIVE_INFINITY
  #firstSearchEnded: number | undefined
  #registered = false
  #offered = false
  #stopped = false

  constructor(components: DistantNodesComponents) {
    this.#components = components
  }

  /** Whether a control plane outside the view has had the time to answer. */
  get hasSearched(): boolean {
    const { membership, clock } = this.#components
    if (!membership.crowded) return true
    const ended = this.#firstSearchEnded
    return ended !== undefined && (this.#asked.size === 0 || clock.monotonic() - ended >= ANSWER_TIMEOUT_MS)
  }

  /** Lets other nodes find and ask this one. */
  offer(): void {
    if (this.#offered) return
    this.#offered = true
    this.#register()
    this.#components.directory.provide(DIRECTORY_KEY)
  }

  /** Asks the known nodes and the voters that they name, and searches for more. The rate is limited. */
  refresh(): void {
    const { membership, clock, announcements } = this.#components
    if (!membership.crowded || this.#stopped) return
    const now = clock.monotonic()
    if (now - this.#askedAt < ASK_INTERVAL_MS) return
    this.#askedAt = now
    for (const peer of new Set(announcements.all().flatMap(({ peer, voters }) => [peer, ...voters]))) this.ask(peer)
    if (this.#search === undefined && now - this.#searchedAt >= SEARCH_INTERVAL_MS) void this.#find()
  }

  /** Asks one peer, unless membership provides its announcement. */
  ask(peer: string): void {
    const { self, membership, clock, links } = this.#components
    if (!membership.crowded || this.#stopped || peer === self || membership.member(peer) !== undefined) return
    if (this.#asked.has(peer) || this.#asked.size >= MAX_ASKED) return
    this.#register()
    this.#asked.set(
      peer,
      clock.after(ANSWER_TIMEOUT_MS, () => this.#silent(peer))
    )
    try {
      links.to(peer, INQUIRY, 'control').send(InquiryKind.ask, EMPTY, false)
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      this.#silent(peer)
    }
  }

  stop(): void {
    this.#stopped = true
    this.#search?.abort()
    for (const timer of this.#asked.values()) timer.cancel()
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const { announcements } = this.#components
    if (kind === InquiryKind.ask && link.direction === 'inbound') {
      if (announcements.published !== undefined) link.send(InquiryKind.answer, announcements.published, false)
    } else if (kind === InquiryKind.answer && link.direction === 'outbound') {
      const announcement = decodeAnnouncement(body)
      if (this.#settle(link.peer)) announcements.setDistant(link.peer, announcement)
    } else throw new MeshError('ERR_PROTOCOL', `Unexpected control plane frame of kind ${kind}.`)
  }

  closed(link: Link): void {
    if (link.direction === 'outbound') this.#silent(link.peer)
  }

  #register(): void {
    if (!this.#registered) this.#components.links.register(this)
    this.#registered = true
  }

  #silent(peer: string): void {
    if (this.#settle(peer)) this.#components.announcements.setDistant(peer, undefined)
  }

  /** Returns whether a question was open. */
  #settle(peer: string): boolean {
    this.#asked.get(peer)?.cancel()
    return this.#asked.delete(peer)
  }

  async #find(): Promise<void> {
    const { clock, directory } = this.#components
    const search = (this.#search = new AbortController())
    try {
      for await (const peer of directory.find(DIRECTORY_KEY, { signal: search.signal })) this.ask(peer)
      this.#firstSearchEnded ??= clock.monotonic()
    } catch (error) {
      // A search that fails still contributes the nodes found so far, but proves no absence.
      if (!(error instanceof MeshError)) throw error
    } finally {
      this.#search = undefined
      this.#searchedAt = clock.monotonic()
    }
  }
}
