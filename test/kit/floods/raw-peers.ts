import type { Stream } from '@libp2p/interface'
import { RawPeer } from '../raw-peer.ts'
import type { Begin } from './types.ts'

/** Runs a flood under one identity until it is disconnected, then under a new one. */
export function asRawPeers(stroke: (stranger: RawPeer) => Promise<void>): Begin {
  return async (address) => {
    let stranger = await RawPeer.to(address)
    return {
      get peer() {
        return stranger.peer
      },
      stroke: async () => {
        if (stranger.connection.status === 'open') return stroke(stranger)
        await stranger[Symbol.asyncDispose]()
        stranger = await RawPeer.to(address).catch(() => stranger)
      },
      [Symbol.asyncDispose]: () => stranger[Symbol.asyncDispose]()
    }
  }
}

/** Writes repeatedly at full speed, opening a new stream when one closes. Each stream starts with `first`. */
export function onStreams(protocol: string, say: (peer: string) => Uint8Array, first?: Uint8Array): Begin {
  const speaking = new WeakMap<RawPeer, Stream>()
  return asRawPeers(async (stranger) => {
    let stream = speaking.get(stranger)
    if (stream?.status !== 'open') {
      stream = await stranger.open(protocol).catch(() => undefined)
      if (stream?.status !== 'open') return
      speaking.set(stranger, stream)
      if (first !== undefined) stream.send(first)
    }
    if (!stream.writableNeedsDrain) stream.send(say(stranger.peer))
  })
}
