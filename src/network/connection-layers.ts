/** Selects the Noise and Yamux implementations of all connections except QUIC. */

import { type NoiseComponents, noise } from '@chainsafe/libp2p-noise'
import type { ConnectionEncrypter, StreamMuxerFactory } from '@libp2p/interface'
import { WindowBudget } from '../base/core/flow/adaptive-window.ts'
import type { HostLimits } from './limits.ts'
import { NoiseEncrypter } from './noise/encrypter.ts'
import { yamuxMuxer } from './yamux/muxer.ts'

export type Implementation = 'built-in' | 'stock'

/** Options for `createLibp2p()`. */
interface ConnectionLayers {
  connectionEncrypters: ((components: NoiseComponents) => ConnectionEncrypter)[]
  streamMuxers: (() => StreamMuxerFactory)[]
}

export async function connectionLayers(implementation: Implementation, limits: HostLimits): Promise<ConnectionLayers> {
  const yamux = { streams: limits.streamsPerProtocol * 32, windowBytes: limits.channelReadBytes }
  if (implementation === 'stock') {
    const { stockYamux } = await import('./patches/stock-yamux.ts')
    return { connectionEncrypters: [noise()], streamMuxers: [() => stockYamux(yamux)] }
  }
  const budget = new WindowBudget(limits.windowBudgetBytes)
  return {
    connectionEncrypters: [(components) => new NoiseEncrypter(components)],
    streamMuxers: [() => yamuxMuxer({ ...yamux, budget })]
  }
}
