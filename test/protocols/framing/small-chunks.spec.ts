import assert from 'node:assert/strict'
import fc from 'fast-check'
import { FrameReader } from '../../../protocols/framing/frame-reader.ts'
import { FrameWriter } from '../../../protocols/framing/frame-writer.ts'

function frame(body: Uint8Array): Uint8Array {
  const writer = new FrameWriter(1 << 16)
  const at = writer.begin(0x10, body.length)
  writer.buffer.set(body, at)
  writer.end(at + body.length)
  return writer.seal()
}

describe('a frame received in tiny chunks', () => {
  it('is reassembled with a bounded number of buffers [slow]', () => {
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 40 }), fc.integer({ min: 0, max: 100_000 }), (size, length) => {
        const body = Uint8Array.from({ length }, (_, i) => i * 31)
        const bytes = frame(body)
        const frames: Uint8Array[] = []
        const reader = new FrameReader(1 << 20, (_, whole) => frames.push(Uint8Array.from(whole)))
        let most = 0
        for (let at = 0; at < bytes.length; at += size) {
          reader.push(bytes.subarray(at, at + size))
          most = Math.max(most, reader.pieces)
        }
        assert.deepEqual(frames, [body])
        assert.equal(reader.held, 0)
        assert.ok(most <= 64 + 20, `${most} pieces`)
      }),
      { numRuns: 60 }
    )
  })
})

describe('the buffers of a frame reader', () => {
  it('are all reported as spent, except those of frames that the listener keeps', () => {
    const frames = fc.array(fc.record({ length: fc.nat(300), keeps: fc.boolean() }), { minLength: 1, maxLength: 12 })
    fc.assert(
      fc.property(frames, fc.integer({ min: 4, max: 500 }), fc.boolean(), (plan, size, mayKeep) => {
        const bodies = plan.map(({ length }, i) => new Uint8Array(length).fill(i + 1))
        const bytes = Buffer.concat(bodies.map(frame))
        const received: Uint8Array[] = []
        const onFrame = (_: number, body: Uint8Array) => {
          const keeps = mayKeep && plan[received.length]!.keeps
          received.push(keeps ? body : body.slice())
          return !keeps
        }
        const reader = new FrameReader(1 << 20, onFrame, (spent) => spent.fill(0xff))
        const chunks: Uint8Array[] = []
        for (let at = 0; at < bytes.length; at += size) {
          chunks.push(new Uint8Array(bytes.subarray(at, at + size)))
          reader.push(chunks.at(-1)!)
        }
        assert.deepEqual(received, bodies)
        // Smaller chunks may be merged while a frame is incomplete.
        if (!mayKeep && size > 303) assert.ok(chunks.every((chunk) => chunk.every((byte) => byte === 0xff)))
      }),
      { numRuns: 200 }
    )
  })
})
