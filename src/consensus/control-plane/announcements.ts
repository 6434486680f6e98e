/** An index of the control plane's announcements in the membership view. */

import {
  ANNOUNCEMENT_KEY,
  type Announcement,
  parseAnnouncement,
  SEEN_KEY
} from '../../../protocols/consensus/announcement.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { Member } from '../../membership/core/types.ts'
import type { Membership } from '../../membership/types.ts'

export interface AnnouncedNode extends Announcement {
  readonly peer: string
}

export interface AnnouncementsComponents {
  readonly self: string
  readonly membership: Membership
  /** Whether the access rules let the peer vote in the control plane. */
  mayVote(peer: string): boolean
  /** Called synchronously when any announcement changes. */
  changed(): void
}

/** Holds the announcements of the live members and of this node. Only those of nodes that may vote are returned. */
export class Announcements {
  readonly #components: AnnouncementsComponents
  readonly #nodes = new Map<string, AnnouncedNode>()
  /** The first control plane that this node has seen. */
  #seen: string | undefined
  /** This node's announcement in MessagePack. */
  published: Uint8Array | undefined
  readonly stop: () => void

  constructor(components: AnnouncementsComponents) {
    this.#components = components
    this.stop = components.membership.subscribe((event) => {
      // An evicted member is still alive, and `DistantNodes` asks it from now on.
      if (event.kind === 'member-down' && event.reason !== 'evicted') this.#set(event.member.record.peer, undefined)
      else if (event.kind === 'member-up' && this.#nodes.has(event.member.record.peer))
        this.#set(event.member.record.peer, announcementOf(event.member))
      else if (event.kind === 'entry' && event.entry.key === ANNOUNCEMENT_KEY)
        this.#set(event.member.record.peer, announcementOf(event.member))
    })
  }

  get(peer: string): AnnouncedNode | undefined {
    const node = this.#nodes.get(peer)
    return node !== undefined && this.#components.mayVote(peer) ? node : undefined
  }

  all(): AnnouncedNode[] {
    return [...this.#nodes.values()].filter(({ peer }) => this.#components.mayVote(peer))
  }

  /** The members and standbys of one control plane. */
  of(id: string): AnnouncedNode[] {
    return this.all().filter((node) => node.id === id)
  }

  /** The ids of the visible control planes, sorted. */
  ids(): string[] {
    return [...new Set(this.all().flatMap(({ id }) => id ?? []))].sort()
  }

  /** The nodes that have seen a control plane, including this one, with its id. They outlast an outage of its voters. */
  witnesses(): Map<string, string> {
    const { self, membership } = this.#components
    const witnesses = new Map(this.#seen === undefined ? [] : [[self, this.#seen]])
    for (const { record, entries } of membership.members()) {
      const id = entries.get(SEEN_KEY)?.value
      if (typeof id === 'string') witnesses.set(record.peer, id)
    }
    return witnesses
  }

  /** The most recent list of voters that a node of the control plane announces. */
  votersOf(id: string): readonly string[] {
    const nodes = this.of(id)
    const [latest] = nodes
      .filter(({ voters }) => voters.length > 0)
      .sort((a, b) => Number(b.member) - Number(a.member) || b.term - a.term)
    return latest?.voters ?? nodes.map(({ peer }) => peer)
  }

  /** Counts these stages: all founders run, they have agreed, they hold an election, the companion group has a member. */
  formingStage(companion: string): number {
    const nodes = this.all()
    const stages = [
      nodes.some(({ expect }) => expect !== undefined && nodes.length >= expect),
      nodes.some(({ id }) => id !== undefined),
      nodes.some(({ term }) => term > 0),
      nodes.some(({ companions }) => companions?.[companion]?.member)
    ]
    return stages.lastIndexOf(true) + 1
  }

  /** Announces this node, unless nothing has changed. */
  publish(own: Announcement): void {
    const { self, membership } = this.#components
    const value = Object.fromEntries(Object.entries(own).filter(([, field]) => field !== undefined))
    const bytes = pack(value)
    if (this.published !== undefined && Buffer.compare(bytes, this.published) === 0) return
    this.published = bytes
    membership.set(ANNOUNCEMENT_KEY, value)
    this.#set(self, { ...own, peer: self })
  }

  /** Records the answer or the silence of a peer outside the view. */
  setDistant(peer: string, announcement: Announcement | undefined): void {
    if (this.#components.membership.member(peer) === undefined)
      this.#set(peer, announcement && { ...announcement, peer })
  }

  #set(peer: string, node: AnnouncedNode | undefined): void {
    if (node !== undefined) this.#nodes.set(peer, node)
    else if (!this.#nodes.delete(peer)) return
    if (node !== undefined && this.#seen === undefined) this.#witness(node)
    this.#components.changed()
  }

  /** A sole founder needs no other node after its confirmation, so that counts as a group. A node with an id of its own needs no second entry. */
  #witness({ id: joined, peer, proposal }: AnnouncedNode): void {
    const { self, membership, mayVote } = this.#components
    const isSoleFounder = peer !== self && proposal?.confirmed === true && proposal.founders.length === 1
    const id = joined ?? (isSoleFounder ? proposal.id : undefined)
    if (id === undefined || this.#nodes.get(self)?.id !== undefined || !mayVote(peer)) return
    this.#seen = id
    // This runs within an event of the membership.
    queueMicrotask(() => membership.set(SEEN_KEY, id))
  }
}

function announcementOf({ record: { peer }, entries }: Member): AnnouncedNode | undefined {
  const announcement = parseAnnouncement(entries.get(ANNOUNCEMENT_KEY)?.value)
  return announcement && { ...announcement, peer }
}
