/** Encoding of the store ids of a group's members, shared by the wire and the disk. */

import { ByteWriter } from '../envelope/bytes.ts'
import { isStoreId } from '../framing/messages.ts'
import { malformed, Reader } from './bytes.ts'
import { MAX_GROUP_BYTES, MAX_KNOWN_STORES, MAX_PEER_BYTES } from './constants.ts'
import type { GroupStoreList, KnownStore } from './messages.ts'

const STORE_ID_BYTES = 32

/** The body of a `stores` frame. */
export function encodeStoreList({ group, reply, version, stores }: GroupStoreList): Uint8Array {
  const writer = new ByteWriter().text(group).number(Number(reply)).number(version)
  writeStores(writer, stores)
  return new Uint8Array(writer.view())
}

/** Throws `ERR_MALFORMED`. */
export function decodeStoreList(body: Uint8Array): GroupStoreList {
  const reader = new Reader(body)
  const group = reader.text(MAX_GROUP_BYTES)
  const list = { group, reply: reader.number(1) === 1, version: reader.number(), stores: readStores(reader) }
  reader.end()
  return list
}

export function writeStores(writer: ByteWriter, stores: readonly KnownStore[]): void {
  writer.number(stores.length)
  for (const { peer, store, serial } of stores) writer.text(peer).text(store).number(serial)
}

export function readStores(reader: Reader): KnownStore[] {
  const stores = Array.from({ length: reader.number(MAX_KNOWN_STORES) }, () => ({
    peer: reader.text(MAX_PEER_BYTES),
    store: reader.text(STORE_ID_BYTES),
    serial: reader.number()
  }))
  if (!stores.every(({ store }) => isStoreId(store))) throw malformed('store ids of 32 hexadecimal digits')
  if (new Set(stores.map(({ peer }) => peer)).size !== stores.length) throw malformed('one store per peer')
  return stores
}
