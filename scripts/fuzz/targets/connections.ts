/** Fuzz targets for the layers of a TCP connection: Noise messages, Yamux frames and the protocol level. */

import { isDeepStrictEqual } from 'node:util'
import { decodeVersion, encodeVersion } from '../../../protocols/level.ts'
import { NoiseMessageReader } from '../../../src/network/noise/message-reader.ts'
import { Flag, FrameType, HEADER_BYTES, writeHeader, YamuxReader } from '../../../src/network/yamux/frames.ts'
import { type Target, target, Unequal } from './target.ts'

/** Checks that the result does not depend on chunk boundaries. */
function inAnyChunks<T>(read: (chunks: readonly Uint8Array[]) => T): (input: Uint8Array) => T {
  return (input) => {
    const whole = read([input])
    const byByte = read(Array.from(input, (byte) => Uint8Array.of(byte)))
    if (!isDeepStrictEqual(whole, byByte)) throw new Unequal(whole, byByte)
    return whole
  }
}

function noiseMessages(chunks: readonly Uint8Array[]): number[][] {
  const messages: number[][] = []
  const reader = new NoiseMessageReader((message) => messages.push([...message]))
  for (const chunk of chunks) reader.push(chunk)
  return messages
}

function yamuxEvents(chunks: readonly Uint8Array[]): unknown[] {
  const events: unknown[] = []
  const reader = new YamuxReader({
    header: (...fields) => events.push(fields),
    body: (part) => events.push(...part),
    end: (flags) => events.push({ flags })
  })
  for (const chunk of chunks) reader.push(chunk)
  return events
}

function yamuxFrame(type: number, flags: number, stream: number, length: number, ...body: number[]): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES)
  writeHeader(header, type, flags, stream, length)
  return Uint8Array.of(...header, ...body)
}

export const connections: readonly Target[] = [
  target({
    name: 'Noise messages',
    read: inAnyChunks(noiseMessages),
    write: (messages) => Uint8Array.from(messages.flatMap((each) => [each.length >> 8, each.length & 0xff, ...each])),
    values: [[[1, 2, 3], [], Array(300).fill(7)]]
  }),
  target({
    name: 'Yamux frames',
    read: inAnyChunks(yamuxEvents),
    inputs: [
      Buffer.concat([
        yamuxFrame(FrameType.windowUpdate, Flag.syn, 1, 0),
        yamuxFrame(FrameType.data, Flag.fin, 1, 3, 7, 8, 9),
        yamuxFrame(FrameType.ping, Flag.ack, 0, 2 ** 32 - 1)
      ])
    ]
  }),
  target({
    name: 'protocol level',
    read: decodeVersion,
    write: encodeVersion,
    values: [{ level: 1, release: '0.6.0' }]
  })
]
