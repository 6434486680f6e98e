import assert from 'node:assert/strict'
import { brotliCompressSync, gzipSync, zstdCompressSync } from 'node:zlib'
import fc from 'fast-check'
import { writeVarint } from '../../../protocols/envelope/bytes/varint.ts'
import { MAX_COMPRESSIBLE, MAX_RATIO } from '../../../protocols/envelope/constants.ts'
import { compress, inflate, inflatedLength } from '../../../protocols/envelope/header/compression.ts'
import { HeaderDecoder } from '../../../protocols/envelope/header/header-decoder.ts'
import { HeaderEncoder } from '../../../protocols/envelope/header/header-encoder.ts'
import { CompressionCode, DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { MeshError } from '../../../protocols/errors.ts'

const ALL = ['gzip', 'brotli', 'zstd'] as const
const CODECS = { gzip: gzipSync, brotli: brotliCompressSync, zstd: zstdCompressSync }

/** Builds compressed data with an arbitrary declared length. */
function claim(length: number, body: Uint8Array): Uint8Array {
  const out = new Uint8Array(8 + body.length)
  const at = writeVarint(out, 0, length)
  out.set(body, at)
  return out.subarray(0, at + body.length)
}

/** Passes raw data through a header decoder with the given decompression limit. */
function arrive(code: number, data: Uint8Array, most?: number) {
  const encoder = new HeaderEncoder()
  const none = { time: undefined, trace: undefined, extra: undefined }
  const message = { attributes: { source: '/a', type: 't' }, id: '1', ms: 0, counter: 0, ...none, code, data }
  const out = Buffer.alloc(encoder.measure(message))
  const end = encoder.write(out, 0, message)
  return new HeaderDecoder('stream', most).read(new Uint8Array(out.subarray(0, end)))
}

describe('envelope: compressed data', () => {
  it('round-trips at any size with every algorithm', () => {
    const bytes = fc.oneof(
      fc.uint8Array({ maxLength: 5_000 }),
      fc
        .tuple(fc.uint8Array({ minLength: 1, maxLength: 40 }), fc.integer({ min: 1, max: 3_000 }))
        .map(([part, times]) => Buffer.concat(new Array(times).fill(part)))
    )
    fc.assert(
      fc.property(bytes, fc.constantFrom(...ALL), (given, how) => {
        const packed = compress(given, how)
        if (packed === undefined) assert.ok(how !== 'gzip' && given.length > MAX_RATIO)
        else assert.deepEqual(inflate(packed, how), new Uint8Array(given))
      }),
      { numRuns: 300 }
    )
    const zeros = new Uint8Array(MAX_COMPRESSIBLE)
    assert.equal(compress(zeros, 'zstd'), undefined)
    assert.deepEqual(inflate(compress(zeros, 'gzip')!, 'gzip'), zeros)
  })

  it('is flagged in the header and forwarded unchanged', () => {
    const text = Buffer.from(JSON.stringify(new Array(200).fill('again and again')))
    for (const how of ALL) {
      const message = arrive(CompressionCode[how] | DataCode.json, compress(text, how)!)
      assert.deepEqual(message.data, JSON.parse(text.toString()))
      const { code, data } = message.outgoing()
      assert.deepEqual(arrive(code, data).data, message.data)
    }
  })

  it('stays compressed in a queued message if it would expand greatly', () => {
    const text = JSON.stringify(`${'0'.repeat(100_000)}${Array.from({ length: 5_000 }, (_, i) => i).join(' ')}`)
    const message = arrive(CompressionCode.zstd | DataCode.json, compress(Buffer.from(text), 'zstd')!)
    const first = message.data
    assert.equal(message.detach().data, first)
    assert.ok(message.byteLength * 8 < text.length)
  })

  it('is rejected before decompression if the declared size is excessive', () => {
    const bomb = gzipSync(new Uint8Array(5_000_000), { level: 9 })
    const code = CompressionCode.gzip | DataCode.bytes
    const tooLarge = { code: 'ERR_MESSAGE_TOO_LARGE' }
    assert.throws(() => arrive(code, claim(5_000_000, bomb)), tooLarge)
    assert.throws(() => arrive(code, claim(10_001, bomb), 10_000), tooLarge)
    assert.throws(() => arrive(code, claim(900_000, new Uint8Array(100))), { code: 'ERR_MALFORMED' })
    assert.throws(() => inflatedLength(new Uint8Array(0)), { code: 'ERR_MALFORMED' })
  })

  it('stops decompressing and fails if the declared size is wrong', () => {
    for (const how of ALL) {
      const bomb = CODECS[how](new Uint8Array(900_000))
      for (const length of [0, 1, 1_000]) {
        assert.throws(() => inflate(claim(length, bomb), how), { code: 'ERR_MALFORMED' }, `${how} ${length}`)
      }
      assert.throws(() => inflate(claim(11, CODECS[how](new Uint8Array(10))), how), { code: 'ERR_MALFORMED' })
    }
  })

  it('is rejected if corrupt or of an unknown algorithm [slow]', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), fc.integer({ min: 0, max: 255 }), (body, code) => {
        try {
          void arrive(code, body).data
        } catch (error) {
          assert.ok(error instanceof MeshError, String(error))
          assert.ok(['ERR_MALFORMED', 'ERR_MESSAGE_TOO_LARGE'].includes(error.code), error.code)
        }
      }),
      { numRuns: 3_000 }
    )
    for (const code of [0x0f, 0x42, 0xf3])
      assert.throws(() => arrive(code, new Uint8Array(9)), { code: 'ERR_MALFORMED' })
  })
})
