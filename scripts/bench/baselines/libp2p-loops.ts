import { batchedFrames, eachFrame } from './frames.ts'
import { libp2pWire } from './libp2p-wire.ts'
import { loop } from './loop.ts'

/** Baseline: plain libp2p, with one `send` per message. */
export const plain = loop(libp2pWire, eachFrame)

/** The fastest hand-written loop over the same stream, using 64 KiB batches. */
export const batched = loop(libp2pWire, batchedFrames)
