/** Chooses the peers and addresses that a node remembers. */

import { MAX_TAG_BYTES, TAG_ENTRY } from '../../../../protocols/rejoin/constants.ts'
import type { Member, MemberRecord } from '../types.ts'
import type { RememberedPeer } from './peer-record.ts'

export const MAX_PEERS = 32
const MAX_ADDRESSES = 8
const MAX_ADDRESS_LENGTH = 512
/** An absence of this length halves a peer's rank. */
const HALF_RANK_MS = 86_400_000
const LOOPBACK = /^\/(ip4\/127\.|ip6\/::1\/)/

/**
 * Adds the live members to the remembered peers. Absence alone removes no peer. Half of the places go to the peers with
 * a folder that were known for longest, so churn cannot displace them. The others go to the peers that were seen last,
 * so retired hosts cannot keep out their successors.
 */
export function selectPeers(
  remembered: readonly RememberedPeer[],
  members: readonly Member[],
  self: MemberRecord,
  now: number
): RememberedPeer[] {
  const peers = new Map(remembered.map((known) => [known.peer, known]))
  const addressesOf = addressBook([self, ...members.map(({ record }) => record)], peers)
  for (const { record, entries } of members) {
    const known = peers.get(record.peer)
    const current = addressesOf(record.peer)
    const addresses = current.length > 0 ? current : known?.addresses
    const announced = entries.get(TAG_ENTRY)?.value
    // A member's entries can arrive after its record.
    const tag = typeof announced === 'string' && announced.length <= MAX_TAG_BYTES ? announced : known?.tag
    const since = Math.min(now, known?.since ?? now)
    if (addresses !== undefined) peers.set(record.peer, { peer: record.peer, tag, addresses, since, seenAt: now })
  }
  const rank = ({ since, seenAt }: RememberedPeer): number => (seenAt - since) / (Math.abs(now - seenAt) + HALF_RANK_MS)
  const stable = [...peers.values()].sort((a, b) => Number(hasTag(b)) - Number(hasTag(a)) || rank(b) - rank(a))
  const recent = stable.splice(MAX_PEERS / 2).sort((a, b) => b.seenAt - a.seenAt)
  return [...stable, ...recent].slice(0, MAX_PEERS)
}

export function hasTag({ tag }: RememberedPeer): boolean {
  return tag !== undefined
}

/**
 * A circuit through a member counts as an address of that member. Reaching the relay is enough to rejoin, and dialling
 * the circuit would connect to the relay without checking its tag.
 */
function addressBook(records: MemberRecord[], remembered: ReadonlyMap<string, unknown>): (peer: string) => string[] {
  const book = new Map(records.map(({ peer }) => [peer, new Set<string>()]))
  for (const { peer, addresses } of records) {
    for (const address of addresses) {
      if (address.length > MAX_ADDRESS_LENGTH || peerIn(address) !== peer) continue
      const firstHop = address.split('/p2p-circuit')[0]!
      const owner = peerIn(firstHop) ?? peer
      if (owner === peer || !(book.has(owner) || remembered.has(owner))) book.get(peer)!.add(address)
      // Only this node's own circuits are trusted to say where another member listens.
      else if (peer === records[0]!.peer) book.get(owner)?.add(firstHop)
    }
  }
  return (peer) =>
    [...book.get(peer)!].sort((a, b) => Number(LOOPBACK.test(a)) - Number(LOOPBACK.test(b))).slice(0, MAX_ADDRESSES)
}

/** The peer ID that a multiaddr ends in. */
export function peerIn(address: string): string | undefined {
  return /\/p2p\/([^/]+)$/.exec(address)?.[1]
}
