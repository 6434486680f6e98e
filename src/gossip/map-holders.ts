/** Finds the peers that hold a replica of a gossip map. */

import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import type { CopyHolder } from '../../protocols/overlay/stored-copies.ts'
import type { Member } from '../membership/core/types.ts'
import type { CausalContext } from './core/causal-context.ts'
import { includesCopy } from './core/copy-summary.ts'
import type { Holder, ReplicaState } from './core/map-sources.ts'
import type { GossipComponents } from './types.ts'

type Components = Pick<GossipComponents, 'membership' | 'copies' | 'links' | 'host' | 'rng' | 'neighbours' | 'admits'>

/** The fraction of rounds that may open a new connection, divided by the number of replicas among the neighbours. */
const DIAL_PROBABILITY = 0.1

/**
 * Reads the membership view. It remembers the entries of a failed member while links wait for it to reconnect, and
 * after its return until the view has its entries again.
 */
export class MapHolders {
  readonly #c: Components
  readonly #failed = new Map<string, Member>()
  /** The live members that have announced any map, so that a round need not visit the whole view. */
  readonly #announcers = new Map<string, Member>()
  #isFrozen = false

  /** `admits` takes the ID of a map. */
  constructor(components: Components) {
    this.#c = components
    components.membership.subscribe((event) => {
      if (event.kind === 'entry' && event.entry.key.startsWith(ENTRY_PREFIX))
        this.#announcers.set(event.member.record.peer, event.member)
      if (event.kind !== 'member-down') return
      this.#announcers.delete(event.member.record.peer)
      this.#forgetGone()
      const { member, reason } = event
      const entries = new Map(member.entries.entries().filter(([key]) => key.startsWith(ENTRY_PREFIX)))
      if (reason !== 'dead') this.#failed.delete(member.record.peer)
      else if (entries.size > 0) this.#failed.set(member.record.peer, { ...member, entries })
    })
  }

  /** A stopping node gives up on peers early. That must not make its replica look like the last one. */
  freeze(): void {
    this.#forgetGone()
    this.#isFrozen = true
  }

  /** The other holders. Those that will probably answer soonest come first. */
  of(map: string): Holder[] {
    const { host, admits } = this.#c
    const holders: Holder[] = []
    const add = (peer: string, entries: Member['entries'], isAlive: boolean): void => {
      const state = entries.get(ENTRY_PREFIX + map)?.value as ReplicaState | undefined
      if (state !== undefined && admits(peer, map)) holders.push({ peer, state, isAlive })
    }
    this.#forgetGone()
    for (const { record, entries, state } of this.#announcers.values())
      if (!this.#failed.has(record.peer)) add(record.peer, entries, state === 'alive')
    for (const [peer, { entries }] of this.#failed) add(peer, entries, false)
    const rank = ({ peer, state, isAlive }: Holder): number =>
      4 * Number(isAlive) + 2 * Number(state === 'ready') + Number(host.isConnected(peer))
    return holders.sort((a, b) => rank(b) - rank(a))
  }

  /** The node with the newest stored copy of the map, if it has left or failed. */
  absent(map: string): CopyHolder | undefined {
    const holder = this.#c.copies.holderOf(ENTRY_PREFIX + map)
    return holder && !this.isLive(holder) ? holder : undefined
  }

  /** The nodes, live or absent, that store a change which a replica with this causal context lacks. */
  ahead(map: string, context: CausalContext): CopyHolder[] {
    const { copies, admits } = this.#c
    const isAhead = ({ summary }: CopyHolder): boolean => summary !== undefined && !includesCopy(context, summary)
    return copies
      .holdersOf(ENTRY_PREFIX + map)
      .filter((one) => isAhead(one) && (!this.isLive(one) || admits(one.peer, map)))
  }

  isLive({ peer }: CopyHolder): boolean {
    const state = this.#c.membership.member(peer)?.state
    return state === 'alive' || state === 'suspect'
  }

  /**
   * The candidates for a round. Prefers replicas among the overlay's neighbours, because a round keeps any other
   * connection from being pruned. Occasionally it allows any replica, because they may not form a connected graph.
   */
  partners(map: string): string[] {
    const { host, rng, neighbours } = this.#c
    const holders = this.of(map).flatMap(({ peer, state }) =>
      state === 'stored' || this.#failed.has(peer) ? [] : peer
    )
    const connected = holders.filter((peer) => host.isConnected(peer))
    const adjacent = new Set(neighbours())
    const near = connected.some((peer) => adjacent.has(peer))
      ? connected.filter((peer) => adjacent.has(peer))
      : connected
    if (near.length === holders.length) return near
    return near.length === 0 || rng.random() < DIAL_PROBABILITY / near.length ? holders : near
  }

  #forgetGone(): void {
    const { membership, links } = this.#c
    for (const [peer, { record, version }] of this.#failed) {
      const member = membership.member(peer)
      const isAwaited =
        member === undefined
          ? this.#isFrozen || links.reconnections?.isReconnecting(peer)
          : member.record.incarnation === record.incarnation && member.version < version
      if (!isAwaited) this.#failed.delete(peer)
    }
  }
}
