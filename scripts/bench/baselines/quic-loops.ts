import { quic } from '@chainsafe/libp2p-quic'
import { defaultHostLimits } from '../../../src/network/limits.ts'
import { quicTransport } from '../../../src/network/quic/transport.ts'
import { batchedFrames } from './frames.ts'
import { wireOver } from './libp2p-wire.ts'
import { loop } from './loop.ts'

const LISTEN = '/ip4/127.0.0.1/udp/0/quic-v1'

/** Baseline: a hand-written loop with 64 KiB batches over the mesh's QUIC streams. */
export const batched = loop(wireOver(LISTEN, [quicTransport(quic, defaultHostLimits)]), batchedFrames)

/** The same loop over the package's own streams. */
export const packaged = loop(wireOver(LISTEN, [quic()]), batchedFrames)
