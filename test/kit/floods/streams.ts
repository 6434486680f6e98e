/** Floods of stream opens, resets and link pings. */

import type { Stream, StreamMuxer } from '@libp2p/interface'
import { frame, HELLO } from '../frames.ts'
import type { RawPeer } from '../raw-peer.ts'
import { asRawPeers, onStreams } from './raw-peers.ts'

const PROTOCOL = '/phoenix/point-to-point/1.0.0/normal'
/** Concurrent streams, below the per-peer limit. */
const WAVE = 48

/** Valid streams that are opened, greeted and closed. */
export const streams = asRawPeers(async (stranger) => {
  const opening = Array.from({ length: WAVE }, async () => (await open(stranger))?.close())
  await Promise.allSettled(opening)
})

/** Members missing from libp2p's connection interface. */
interface Multiplexed {
  readonly muxer: StreamMuxer
}

/**
 * Streams that are reset as soon as they are open, before a protocol is named: 24 bytes each ("rapid reset",
 * CVE-2023-44487, in HTTP/2).
 */
export const resets = asRawPeers(async ({ connection }) => {
  const { muxer } = connection as unknown as Multiplexed
  for (let i = 0; i < WAVE && muxer.status === 'open'; i++) (await muxer.createStream()).abort(new Error('reset'))
})

const ECHOES = Buffer.concat(Array.from({ length: 1_000 }, () => frame(2, Uint8Array.of(7))))

/** Frames that consume no credit but require an answer. */
export const echoes = onStreams(PROTOCOL, () => ECHOES, HELLO)

async function open(stranger: RawPeer): Promise<Stream | undefined> {
  const stream = await stranger.open(PROTOCOL).catch(() => undefined)
  if (stream?.status === 'open') stream.send(HELLO)
  return stream
}
