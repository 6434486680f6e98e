/** The stored form of the peers that a node remembers. */

import { MeshError } from '../../protocols/errors.ts'
import { pack, unpack } from '../../protocols/overlay/pack.ts'
import type { PeerRecord, RememberedPeer } from './core/rejoin/peer-record.ts'

export const PEERS_KEY = 'membership/peers'
const FORMAT = 1

export function encodePeerRecord({ tag, origin, peers }: PeerRecord): Uint8Array {
  const rows = peers.map((each) => [
    each.peer,
    each.tag,
    each.addresses,
    each.since,
    each.seenAt,
    ...(each.hasLeft ? [true] : [])
  ])
  return pack([FORMAT, tag, origin.restore, origin.file, origin.seeds, rows])
}

/** Throws `ERR_MALFORMED`, also for a later format. */
export function decodePeerRecord(bytes: Uint8Array): PeerRecord {
  const [format, tag, restore, file, seeds, rows] = list(unpack(bytes))
  if (format !== FORMAT) malformed()
  const origin = { restore: text(restore), file: text(file), seeds: list(seeds).map(text) }
  return { tag: text(tag), origin, peers: list(rows).map(decodePeer) }
}

function decodePeer(row: unknown): RememberedPeer {
  const [peer, tag, addresses, since, seenAt, hasLeft] = list(row)
  return {
    peer: text(peer),
    tag: tag === null ? undefined : text(tag),
    addresses: list(addresses).map(text),
    since: time(since),
    seenAt: time(seenAt),
    ...(hasLeft === true && { hasLeft })
  }
}

function list(value: unknown): unknown[] {
  return Array.isArray(value) ? value : malformed()
}

function text(value: unknown): string {
  return typeof value === 'string' && value.isWellFormed() ? value : malformed()
}

function time(value: unknown): number {
  return Number.isSafeInteger(value) ? (value as number) || 0 : malformed()
}

function malformed(): never {
  throw new MeshError('ERR_MALFORMED', 'The record of remembered peers is malformed.')
}
