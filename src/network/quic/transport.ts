/** The QUIC transport: `@chainsafe/libp2p-quic` with replacement streams and abortable dials. */

import type { quic as packagedQuic, QuicComponents } from '@chainsafe/libp2p-quic'
import type { Transport } from '@libp2p/interface'
import { untilAborted } from '../errors.ts'
import type { HostLimits } from '../limits.ts'
import { nativeConnectionOf } from '../patches/internals.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { quicMuxer } from './muxer.ts'
import { Slabs } from './slabs.ts'

/**
 * The binding cannot resize a window, so it is fixed at what fills 670 Mbit/s at 100 ms. On a link, the adaptive credit
 * bounds the data in flight within it.
 */
const STREAM_WINDOW_BYTES = 8 * 2 ** 20
/** The connection window, in stream windows, so that a few stalled streams do not block the rest. */
const WINDOWS = 8

/** See `QuicStream` for why the package's streams are replaced. */
export function quicTransport(
  quic: typeof packagedQuic,
  limits: HostLimits
): (components: QuicComponents) => Transport {
  const slabs = new Slabs()
  const windowBytes = Math.min(STREAM_WINDOW_BYTES, limits.channelReadBytes)
  const create = quic({
    handshakeTimeout: limits.addressDialTimeout,
    maxIdleTimeout: limits.quicIdleTimeout,
    keepAliveInterval: limits.quicKeepAlive,
    maxConcurrentStreamLimit: limits.streamsPerProtocol * 32,
    maxStreamData: windowBytes,
    maxConnectionData: WINDOWS * windowBytes
  })
  return (components) => {
    const transport = create(components)
    boundDials(transport)
    return beforeUpgrades(transport, (_connection, init) => {
      init.muxerFactory = quicMuxer(nativeConnectionOf(init.muxerFactory), slabs, limits.streamsPerProtocol)
    })
  }
}

/**
 * The package ignores the abort signal and waits for the idle timeout, which would block the peer's other addresses.
 */
function boundDials(transport: Transport): void {
  const dial = transport.dial.bind(transport)
  transport.dial = async (address, options) => {
    const dialling = dial(address, options)
    try {
      return await untilAborted(dialling, `Dialling ${address}`, options.signal)
    } catch (cause) {
      dialling.then((late) => late.abort(cause as Error)).catch(() => {})
      throw options.signal.aborted ? new Error(`no answer from ${address} in time`, { cause }) : cause
    }
  }
}
