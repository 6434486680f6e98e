/** Decides whether remembered peers still belong to this node's mesh, and when to store them. */

import { TAG_ENTRY } from '../../../../protocols/rejoin/constants.ts'
import { hashText } from '../../../base/core/hash.ts'
import type { Member, MemberRecord } from '../types.ts'
import type { Origin, PeerRecord, RememberedPeer } from './peer-record.ts'
import { hasTag, peerIn, selectPeers } from './peer-selection.ts'

/** After a burst, each kind of change is written once per interval. Churn without folders has its own allowance. */
const WRITE_BURST = 8
const WRITE_INTERVAL_MS = { stable: 30_000, transient: 300_000 }
/** An unchanged record is written this often, for the times that rank its peers. */
const REFRESH_MS = 6 * 3_600_000
const MAX_SEEDS = 64

type ChangeKind = keyof typeof WRITE_INTERVAL_MS

type ForgetReason = 'restored' | 'bootstrap-changed'

/**
 * All remembered peers were met in one mesh. When that is in doubt, the node starts again with no peers and a new tag,
 * so that it neither dials its former peers nor passes their check. The stored record is replaced only once the node
 * has met a peer, so one start with a mistyped address loses nothing.
 */
export class PeerMemory {
  /** Why the stored peers were not taken over. */
  readonly discarded: ForgetReason | undefined
  #record: PeerRecord
  #hasNews = false
  #hasMetFormerPeer = false
  /** The tags of the peers from earlier runs, until a bootstrap peer has answered. */
  readonly #former: Map<string, string | undefined>
  #saved: Record<ChangeKind, string> | undefined
  /** Monotonic ms. `#paidUntil` is the theoretical arrival time of GCRA. */
  #savedAt: number | undefined
  readonly #paidUntil = { stable: Number.NEGATIVE_INFINITY, transient: Number.NEGATIVE_INFINITY }

  constructor(stored: PeerRecord | undefined, origin: Origin, storeId: string) {
    this.discarded = stored && differenceOf(stored.origin, origin)
    this.#record = stored && !this.discarded ? stored : emptyRecord(stored?.tag ?? storeId, origin)
    this.#former = new Map(this.peers.map(({ peer, tag }) => [peer, tag]))
    this.#saved = summaryOf(stored ?? this.#record)
  }

  get tag(): string {
    return this.#record.tag
  }

  get peers(): readonly RememberedPeer[] {
    return this.#record.peers
  }

  /** `now` is wall-clock ms. */
  observe(members: readonly Member[], self: MemberRecord, now: number): void {
    if (members.length === 0) return
    this.#hasNews = true
    this.#hasMetFormerPeer ||= this.#includesFormerPeer(members)
    this.#record = { ...this.#record, peers: selectPeers(this.peers, members, self, Math.floor(now)) }
  }

  /**
   * Records that one of the bootstrap peers `seeds` has sent its view. Returns false, and forgets the earlier peers, if
   * the node has met none of them: the address may lead to another mesh now.
   */
  joined(seeds: readonly string[], members: readonly Member[]): boolean {
    const origin = { ...this.#record.origin, seeds }
    const isSame = this.#former.size === 0 || this.#hasMetFormerPeer || this.#includesFormerPeer(members)
    this.#record = isSame ? { ...this.#record, origin } : emptyRecord(this.tag, origin)
    this.#former.clear()
    return isSame
  }

  left(peer: string): void {
    this.#hasNews ||= this.peers.some((known) => known.peer === peer)
    const peers = this.peers.map((known) => (known.peer === peer ? { ...known, hasLeft: true } : known))
    this.#record = { ...this.#record, peers }
  }

  forget(peer: string): void {
    this.#hasNews = true
    this.#record = { ...this.#record, peers: this.peers.filter((known) => known.peer !== peer) }
  }

  /** Returns the record if it should be written at `now`, in monotonic ms. The last write ignores the rate limit. */
  takeWrite(now: number, isLast: boolean): PeerRecord | undefined {
    if (!this.#hasNews) return undefined
    const summary = summaryOf(this.#record)
    const mayWrite = (kind: ChangeKind): boolean =>
      isLast || this.#paidUntil[kind] - now < WRITE_BURST * WRITE_INTERVAL_MS[kind]
    const kind = (['stable', 'transient'] as const).find(
      (each) => summary[each] !== this.#saved?.[each] && mayWrite(each)
    )
    this.#savedAt ??= now
    if (kind === undefined && now - this.#savedAt < REFRESH_MS) return undefined
    if (kind !== undefined) this.#paidUntil[kind] = Math.max(now, this.#paidUntil[kind]) + WRITE_INTERVAL_MS[kind]
    this.#saved = summary
    this.#savedAt = now
    this.#hasNews = false
    return this.#record
  }

  writeFailed(): void {
    this.#saved = undefined
    this.#hasNews = true
  }

  /** A former peer with another tag may have been moved along with this node. */
  #includesFormerPeer(members: readonly Member[]): boolean {
    return members.some(({ record: { peer }, entries }) => {
      const tag = this.#former.get(peer)
      return tag === undefined ? this.#former.has(peer) : tag === entries.get(TAG_ENTRY)?.value
    })
  }
}

/** See `Origin.seeds`. */
export function seedsOf(bootstrap: readonly string[], peer: string, own: readonly string[]): string[] {
  const others = bootstrap.filter((address) => !own.includes(`${address}/p2p/${peer}`) && peerIn(address) !== peer)
  return [...new Set(others.map((address) => peerIn(address) ?? address))].sort().slice(0, MAX_SEEDS)
}

function differenceOf(stored: Origin, current: Origin): ForgetReason | undefined {
  if (stored.restore !== current.restore) return 'restored'
  if (current.seeds.some((seed) => stored.seeds.includes(seed))) return undefined
  // An unreadable or empty bootstrap file points to no other mesh.
  const isUnchanged = current.file === stored.file && (current.file !== '' || stored.seeds.length === 0)
  return current.seeds.length === 0 && isUnchanged ? undefined : 'bootstrap-changed'
}

/** The tag is derived, not random, so it survives a crash before the first write. */
function emptyRecord(previous: string, origin: Origin): PeerRecord {
  return { tag: hashText(JSON.stringify([previous, origin])).toString(36), origin, peers: [] }
}

function summaryOf({ tag, origin, peers }: PeerRecord): Record<ChangeKind, string> {
  const lines = (chosen: readonly RememberedPeer[]): string[] =>
    chosen.map((known) => `${known.tag} ${known.hasLeft} ${known.addresses.toSorted()}`).sort()
  return {
    stable: JSON.stringify([tag, origin, lines(peers.filter(hasTag))]),
    transient: lines(peers.filter((known) => !hasTag(known))).join()
  }
}
