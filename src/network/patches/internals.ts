/** Accessors for private members of libp2p's connections and peer IDs. */

import type { Socket } from 'node:net'
import type { Connection, ConnectionGater, Libp2p, MessageStream, PeerId, Transport, Upgrader } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { unpooled } from '../../base/unpooled.ts'
import type { NativeConnection } from '../quic/native.ts'
import { withMember } from '../with-member.ts'

/** Round-trip time in ms. Available only for QUIC, since Node.js does not expose TCP's. */
export function roundTripOf(connection: Connection): number | undefined {
  return (connection as { muxer?: { roundTrip?: number } }).muxer?.roundTrip
}

/** Resolves when the peer answers a ping of the built-in Yamux. Undefined for other multiplexers. */
export function ping(connection: Connection): Promise<object> | undefined {
  return (connection as { muxer?: { echo?(): Promise<object> } }).muxer?.echo?.()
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

interface DialComponents {
  readonly transportManager: { dialTransportForMultiaddr(address: Multiaddr): Transport }
  readonly upgrader: Upgrader
}

/**
 * A socket is open, a process has answered, or the handshake has proved the peer's identity. A proxy or the kernel of a
 * frozen process accepts a socket too.
 */
export type DialStage = 'accepted' | 'responded' | 'authenticated'

/** Keyed by the address object of a raw connection, which is all that the gater and a relayed dial have in common. */
const stageListeners = new WeakMap<Multiaddr, (stage: DialStage) => void>()

/** Reports 'authenticated', for which libp2p has no progress event. */
export const progressGater: ConnectionGater = {
  denyOutboundUpgradedConnection(_peer, { remoteAddr }) {
    stageListeners.get(remoteAddr)?.('authenticated')
    stageListeners.delete(remoteAddr)
    return false
  }
}

/**
 * Dials one address now. libp2p's `dial` would join a dial of the same peer, and wait for its other addresses.
 * `onStage` may abort the signal.
 */
export async function dialUnqueued(
  libp2p: Libp2p,
  address: Multiaddr,
  signal: AbortSignal,
  onStage: (stage: DialStage) => void
): Promise<Connection> {
  const { transportManager, upgrader } = (libp2p as unknown as { components: DialComponents }).components
  let isWatched = false
  const upgradeOutbound: Upgrader['upgradeOutbound'] = async (wire, init) => {
    isWatched = true
    stageListeners.set(wire.remoteAddr, onStage)
    onStage('accepted')
    if ('skipEncryption' in init && init.skipEncryption) onStage('responded')
    else wire.addEventListener('message', () => queueMicrotask(() => onStage('responded')), { once: true })
    signal.throwIfAborted()
    return upgrader.upgradeOutbound(wire, init)
  }
  return transportManager.dialTransportForMultiaddr(address).dial(address, {
    signal,
    upgrader: withMember(upgrader, 'upgradeOutbound', upgradeOutbound),
    // The relay transport ignores `upgrader`. It upgrades once the destination has accepted the circuit.
    onProgress: ({ type }) => {
      if (isWatched || type !== 'upgrader:encrypt-outbound-connection') return
      stageListeners.set(address, onStage)
      onStage('responded')
    }
  })
}

/** The IP addresses of a WebSocket that its multiaddr does not show: the resolved name, or those that proxies report. */
export function remoteIpsOf(connection: Connection | MessageStream): readonly string[] | undefined {
  const { maConn = connection } = connection as { maConn?: MessageStream }
  return (maConn as { remoteIps?: readonly string[] }).remoteIps
}

/** Available only for TCP and WebSockets. */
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
