import assert from 'node:assert/strict'
import { FrameWriter } from '../../../protocols/framing/frame-writer.ts'

describe('FrameWriter.rewind', () => {
  function write(writer: FrameWriter, byte: number): void {
    const at = writer.begin(0x10, 1)
    writer.buffer[at] = byte
    writer.end(at + 1)
  }

  it('reuses the memory of sealed batches, but never of the open one', () => {
    const writer = new FrameWriter(4_096)
    write(writer, 1)
    const first = writer.seal()
    writer.rewind()
    write(writer, 2)
    writer.rewind()
    write(writer, 3)
    const second = writer.seal()
    assert.ok(second.buffer === first.buffer && second.byteOffset === first.byteOffset)
    assert.deepEqual([...second], [0x82, 0, 0x10, 2, 0x82, 0, 0x10, 3])
  })
})
