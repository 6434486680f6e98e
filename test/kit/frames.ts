import { FrameWriter } from '../../protocols/framing/frame-writer.ts'
import { encodeHello } from '../../protocols/framing/messages.ts'

/** Encodes one link frame. */
export function frame(kind: number, body: Uint8Array): Uint8Array {
  const writer = new FrameWriter(body.length + 16)
  const at = writer.begin(kind, body.length)
  writer.buffer.set(body, at)
  writer.end(at + body.length)
  return writer.seal()
}

/** The first frame of every stream. */
export const HELLO = frame(0, encodeHello({ frames: 100, bytes: 100_000, maxFrame: 1 << 20, formats: ['messagepack'] }))
