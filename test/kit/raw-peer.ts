import { noise } from '@chainsafe/libp2p-noise'
import { identify } from '@libp2p/identify'
import type { Connection, Libp2p, PrivateKey, Stream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { lpStream } from '@libp2p/utils'
import { yamux } from '@libp2p/yamux'
import { multiaddr } from '@multiformats/multiaddr'
import { createLibp2p, type ServiceFactoryMap } from 'libp2p'
import { encodeVersion, LEVEL, PROTOCOL_LEVEL, RELEASE } from '../../protocols/level.ts'
import type { Node } from '../../src/index.ts'

const MANY = 100_000

/** Makes a bare libp2p host answer the question for its protocol level. */
export async function nameLevel(libp2p: Libp2p, answer = encodeVersion({ level: PROTOCOL_LEVEL, release: RELEASE })) {
  await libp2p.handle(LEVEL, async (stream) => {
    await lpStream(stream).write(answer)
    await stream.close()
  })
}

/** A bare libp2p host on which tests write raw bytes to any mesh protocol. */
export class RawPeer implements AsyncDisposable {
  readonly libp2p: Libp2p
  readonly connection: Connection

  constructor(libp2p: Libp2p, connection: Connection) {
    this.libp2p = libp2p
    this.connection = connection
  }

  /** `services` adds libp2p services, and `privateKey` sets the identity. */
  static async to(address: string, services: ServiceFactoryMap = {}, privateKey?: PrivateKey): Promise<RawPeer> {
    const libp2p = await createLibp2p({
      ...(privateKey && { privateKey }),
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux({ maxOutboundStreams: MANY })],
      connectionMonitor: { enabled: false },
      services: { identify: identify(), ...services }
    })
    try {
      await nameLevel(libp2p)
      return new RawPeer(libp2p, await libp2p.dial(multiaddr(address)))
    } catch (error) {
      await libp2p.stop()
      throw error
    }
  }

  get peer(): string {
    return this.libp2p.peerId.toString()
  }

  open(protocol: string): Promise<Stream> {
    return this.connection.newStream(protocol, { maxOutboundStreams: MANY })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.libp2p.stop()
  }
}

export function connectRawPeer(node: Node): Promise<RawPeer> {
  return RawPeer.to(String(node.multiaddrs[0]))
}
