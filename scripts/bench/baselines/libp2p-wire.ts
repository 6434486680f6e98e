/** Provides libp2p streams to the hand-written baselines. */

import { once } from 'node:events'
import { noise } from '@chainsafe/libp2p-noise'
import type { Stream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type Libp2p } from 'libp2p'
import type { Pipe, Wire } from './pipe.ts'

const PROTOCOL = '/bench/1.0.0'
/** More than any case opens at once, so that the limit never affects a measurement. */
const STREAMS = 4096

type Transports = NonNullable<Parameters<typeof createLibp2p>[0]>['transports']

function host(listen: string[], transports: Transports): Promise<Libp2p> {
  return createLibp2p({
    addresses: { listen },
    transports: transports!,
    connectionEncrypters: [noise()],
    streamMuxers: [yamux({ maxInboundStreams: STREAMS, maxOutboundStreams: STREAMS, maxEarlyStreams: STREAMS })]
  })
}

function pipe(stream: Stream): Pipe {
  const made: Pipe = {
    write: (bytes) => stream.send(bytes),
    // `stream.onDrain()` never renews its promise after it resolves, which would disable backpressure.
    drained: async () => {
      if (stream.writableNeedsDrain) await once(stream, 'drain')
    },
    onBytes: () => {},
    close: () => void stream.close().catch(() => {})
  }
  stream.addEventListener('message', ({ data }) => made.onBytes(data instanceof Uint8Array ? data : data.subarray()))
  return made
}

/** A libp2p stream as an application would open it. */
export function wireOver(listen: string, transports: Transports): Wire {
  return {
    async listen(accept) {
      const node = await host([listen], transports)
      await node.handle(PROTOCOL, (stream) => accept(pipe(stream)), { maxInboundStreams: STREAMS })
      return { address: String(node.getMultiaddrs()[0]), close: async () => node.stop() }
    },

    async dial(address) {
      const node = await host([], transports)
      const connection = await node.dial(multiaddr(address))
      return {
        open: async () => pipe(await connection.newStream(PROTOCOL, { maxOutboundStreams: STREAMS })),
        close: async () => node.stop()
      }
    }
  }
}

/** TCP, Noise and Yamux. */
export const libp2pWire: Wire = wireOver('/ip4/127.0.0.1/tcp/0', [tcp()])
