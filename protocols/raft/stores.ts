/** Encoding of the store ids of a group's members, shared by the wire and the disk. */

import { ByteWriter } from '../envelope/bytes/bytes.ts'
import { malformed, Reader } from './bytes.ts'
import { MAX_GROUP_BYTES, MAX_KNOWN_STORES, MAX_PEER_BYTES } from './constants.ts'
import type { GroupStoreList, KnownStore } from './messages.ts'

const STORE_ID_BYTES = 16

/** The body of a `stores` frame. */
export function encodeStoreList({ group, reply, version, pair, stores }: GroupStoreList): Uint8Array {
  const writer = new ByteWriter().text(group).number(Number(reply)).number(version).number(Number(pair))
  writeStores(writer, stores)
  return new Uint8Array(writer.view())
}

/** Throws `ERR_MALFORMED`. */
export function decodeStoreList(body: Uint8Array): GroupStoreList {
  const reader = new Reader(body)
  const group = reader.text(MAX_GROUP_BYTES)
  const reply = reader.number(1) === 1
  const list = { group, reply, version: reader.number(), pair: reader.number(1) === 1, stores: readStores(reader) }
  reader.end()
  return list
}

export function writeStores(writer: ByteWriter, stores: readonly KnownStore[]): void {
  writer.number(stores.length)
  for (const { peer, store, first, serial } of stores) {
    writer.text(peer)
    writeStoreId(writer, store)
    writeStoreId(writer, first)
    writer.number(serial)
  }
}

export function readStores(reader: Reader): KnownStore[] {
  const stores = Array.from({ length: reader.number(MAX_KNOWN_STORES) }, () => ({
    peer: reader.text(MAX_PEER_BYTES),
    store: readStoreId(reader),
    first: readStoreId(reader),
    serial: reader.number()
  }))
  if (new Set(stores.map(({ peer }) => peer)).size !== stores.length) throw malformed('one store per peer')
  return stores
}

export function writeStoreId(writer: ByteWriter, id: string): void {
  writer.bytes(Buffer.from(id, 'hex'))
}

export function readStoreId(reader: Reader): string {
  const bytes = reader.bytes(STORE_ID_BYTES)
  if (bytes.length < STORE_ID_BYTES) throw malformed(`a store id of ${STORE_ID_BYTES} bytes`)
  return Buffer.from(bytes).toString('hex')
}
