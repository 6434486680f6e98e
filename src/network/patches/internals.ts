/** Accessors for private members of libp2p's connections and peer IDs. */

import type { Socket } from 'node:net'
import type { Connection, Libp2p, MessageStream, PeerId } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { unpooled } from '../../base/unpooled.ts'
import type { NativeConnection } from '../quic/native.ts'

/** Round-trip time in ms. Available only for QUIC, since Node.js does not expose TCP's. */
export function roundTripOf(connection: Connection): number | undefined {
  return (connection as { muxer?: { roundTrip?: number } }).muxer?.roundTrip
}

/** Returns a counter of the bytes that arrive. It counts below Noise, where one message can take seconds to arrive. */
export function countReceivedBytes(connection: Connection): () => number {
  const { maConn, muxer } = connection as {
    maConn?: MessageStream & { socket?: Socket }
    muxer?: { bytesRead?: number }
  }
  const source = [maConn?.socket, muxer].find((layer) => layer?.bytesRead !== undefined)
  if (source !== undefined) return () => source.bytesRead!
  let bytes = 0
  maConn?.addEventListener('message', ({ data }) => {
    bytes += data.byteLength
  })
  return () => bytes
}

/** Dials one address now. libp2p's `dial` would join a dial of the same peer, and wait for its other addresses. */
export async function dialUnqueued(libp2p: Libp2p, address: Multiaddr, signal: AbortSignal): Promise<Connection> {
  const { components } = libp2p as unknown as { components: { transportManager: Pick<Libp2p, 'dial'> } }
  return components.transportManager.dial(address, { signal })
}

/** Available only for TCP. */
export function localPortOf(connection: Connection): number | undefined {
  return (connection as { maConn?: { socket?: Socket } }).maConn?.socket?.localPort
}

/** The connection inside a muxer factory of `@chainsafe/libp2p-quic`. */
export function nativeConnectionOf(muxerFactory: unknown): NativeConnection {
  return (muxerFactory as { init: { connection: NativeConnection } }).init.connection
}

/**
 * An address caches its binary form, which is a view into a pooled buffer. That costs up to 64 KiB per connection. Call
 * this before anything reads `bytes`.
 */
export function unpoolAddress(address: Multiaddr): void {
  const get = (): Uint8Array => unpooled(multiaddr(address.toString()).bytes)
  Object.defineProperty(address, 'bytes', { get, configurable: true })
}

/** The DHT and gossipsub keep a PeerId after its connection has closed. Its bytes are views into pooled buffers. */
export function unpoolPeerId(peer: PeerId): void {
  const multihash = peer.toMultihash()
  multihash.digest = unpooled(multihash.digest)
  if (peer.type === 'Ed25519') Object.assign(peer.publicKey, { raw: unpooled(peer.publicKey.raw) })
}
