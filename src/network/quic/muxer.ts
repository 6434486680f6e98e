import type { MessageStream, StreamMuxerFactory } from '@libp2p/interface'
import { AbstractStreamMuxer } from '@libp2p/utils'
import type { NativeConnection, NativeStream } from './native.ts'
import type { Slabs } from './slabs.ts'
import { QuicStream } from './stream.ts'

/** Exposes QUIC's native streams through libp2p's stream muxer interface. */
class QuicMuxer extends AbstractStreamMuxer<QuicStream> {
  /** The bytes read from all streams. */
  bytesRead = 0
  readonly #native: NativeConnection
  readonly #slabs: Slabs

  constructor(connection: MessageStream, native: NativeConnection, slabs: Slabs, maxEarlyStreams: number) {
    super(connection, { protocol: 'quic', name: 'quic', maxEarlyStreams })
    this.#native = native
    this.#slabs = slabs
    void this.#accept()
  }

  /** QUIC's smoothed round-trip time in ms. Undefined below 1 ms. */
  get roundTrip(): number | undefined {
    return this.#native.rtt() || undefined
  }

  override async onCreateStream(): Promise<QuicStream> {
    return this.#stream(await this.#native.outboundStream(), 'outbound')
  }

  override onData(): void {}

  async #accept(): Promise<void> {
    try {
      while (this.status === 'open') this.onRemoteStream(this.#stream(await this.#native.inboundStream(), 'inbound'))
    } catch {
      // The connection has closed and reports that itself.
    }
  }

  #stream(native: NativeStream, direction: 'inbound' | 'outbound'): QuicStream {
    const stream = new QuicStream(native, this.#slabs, direction, this.log)
    stream.onRead = (bytes) => {
      this.bytesRead += bytes
    }
    return stream
  }
}

export function quicMuxer(native: NativeConnection, slabs: Slabs, maxEarlyStreams: number): StreamMuxerFactory {
  return {
    protocol: 'quic',
    createStreamMuxer: (connection) => new QuicMuxer(connection, native, slabs, maxEarlyStreams)
  }
}
