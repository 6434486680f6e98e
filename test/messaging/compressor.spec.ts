import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { CompressionCode, DataCode } from '../../protocols/envelope/header/outgoing.ts'
import { readData } from '../../protocols/envelope/header/read-data.ts'
import { Compressor } from '../../src/messaging/outgoing/compressor.ts'
import type { Writing } from '../../src/messaging/outgoing/data-formats.ts'
import { Draft } from '../../src/messaging/outgoing/message-builder.ts'

const writing: Writing = { plain: 'json', evolving: 'json', compressions: ['zstd', 'gzip'], maxFrame: 1 << 20 }
const attributes = { source: '/a', type: 't' }
const text = Buffer.from(JSON.stringify(Array.from({ length: 5_000 }, (_, i) => `again and again ${i}`)))

function draft(data: Uint8Array, code: number = DataCode.json): Draft {
  return Object.assign(new Draft(attributes), { data, code })
}

describe('delivery: compression', () => {
  it('compresses for capable peers, except small or oversized data', () => {
    const compressor = new Compressor(() => 'near')
    const sent = draft(text)
    compressor.compress(sent, 'b', writing)
    assert.equal(sent.code, CompressionCode.zstd | DataCode.json)
    assert.ok(sent.data.length * 4 < text.length)
    assert.deepEqual(readData(sent.data, sent.code), JSON.parse(text.toString()))
    const { code, data } = sent
    compressor.compress(sent, 'b', writing)
    assert.deepEqual([sent.code, sent.data], [code, data])
    for (const change of [{ compressions: [] }, { maxFrame: 10_000 }]) {
      const other = draft(text)
      compressor.compress(other, 'b', { ...writing, ...change })
      assert.equal(other.data, text)
    }
    const small = draft(text.subarray(0, 8_000))
    compressor.compress(small, 'b', writing)
    assert.equal(small.code, DataCode.json)
    new Compressor(() => 'far').compress(small, 'b', writing)
    assert.equal(small.code, CompressionCode.zstd | DataCode.json)
  })

  it('falls back to gzip above the ratio that readers accept', () => {
    const sent = draft(new Uint8Array(1_000_000), DataCode.bytes)
    new Compressor(() => 'near').compress(sent, 'b', writing)
    assert.equal(sent.code, CompressionCode.gzip | DataCode.bytes)
  })

  it('sends incompressible data unchanged and soon stops trying', () => {
    const compressor = new Compressor(() => 'near')
    const noise = randomBytes(70_000)
    for (let i = 0; i < 5; i++) {
      const sent = draft(noise, DataCode.bytes)
      compressor.compress(sent, 'b', writing)
      assert.equal(sent.data, noise)
    }
    const shrinkable = draft(text)
    compressor.compress(shrinkable, 'b', writing)
    assert.equal(shrinkable.data, text, 'of the same conversation, and within its pause')
  })
})
