import assert from 'node:assert/strict'
import fc from 'fast-check'
import { decode, encode } from '../../../protocols/envelope/codec.ts'
import { pack as packTerm } from '../../../protocols/envelope/erlang-term/data.ts'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import type { Format, Message } from '../../../protocols/envelope/message/message.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { runTiers } from '../../kit/properties.ts'
import { message } from './arbitraries.ts'
import { schema } from './protobuf/schema.ts'

const FORMATS = ['messagepack', 'json', 'protobuf', 'erlang-term'] as const

/** Format names as they appear in errors. */
const NAMES = { messagepack: 'MessagePack', json: 'JSON', protobuf: 'Protobuf', 'erlang-term': 'an Erlang term' }
/** The same for attributes that an event has as JSON. */
const IN_EVENTS = { ...NAMES, protobuf: 'JSON' }

/** Encodes a possibly invalid message. */
const WRITERS = {
  messagepack: pack,
  json: (given: unknown) => Buffer.from(JSON.stringify(given)),
  protobuf: protobufEvent,
  'erlang-term': packTerm
}

describe('envelope: whole messages', () => {
  for (const format of FORMATS) {
    for (const { numRuns, label } of runTiers(1_000))
      it(`${format} round-trips a message ${label}`, () => {
        let refused = 0
        fc.assert(
          fc.property(message, (original) => {
            let bytes: Uint8Array
            try {
              bytes = encode(original, format)
            } catch (error) {
              assert.equal((error as MeshError).code, 'ERR_UNREPRESENTABLE')
              refused++
              return
            }
            assert.deepStrictEqual(decode(bytes, format), original)
          }),
          { numRuns }
        )
        assert.ok(format === 'json' ? refused === 0 : refused < 0.4 * numRuns, `${refused} refused`)
      })

    it(`${format} shares no memory with the bytes that it read`, () => {
      const bytes = encode(createMessage(new Uint8Array([1, 2, 3])), format).slice()
      const back = decode(bytes, format)
      bytes.fill(0)
      assert.deepEqual(back.data, new Uint8Array([1, 2, 3]))
    })

    it(`${format} turns mutated input into a message, ERR_MALFORMED or ERR_INVALID_MESSAGE [slow]`, () => {
      const edits = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 3 })
      const whole = encode(createMessage({ a: [1, 'two', { three: null }] }, { routing: { target: 'x' } }), format)
      fc.assert(
        fc.property(edits, (changes) => {
          const bytes = whole.slice()
          for (const [at, byte] of changes) bytes[at % bytes.length] = byte
          try {
            decode(bytes, format)
          } catch (error) {
            assert.ok(error instanceof MeshError, String(error))
            assert.ok(['ERR_MALFORMED', 'ERR_INVALID_MESSAGE'].includes(error.code), error.code)
          }
        }),
        { numRuns: 2_000 }
      )
    })

    it(`${format} rejects invalid messages when encoding and decoding`, () => {
      const good = createMessage(1)
      for (const change of [
        { id: '' },
        { specversion: '1.0.2' },
        { source: '' },
        { time: 'now' },
        { routing: { hops: -1 } }
      ]) {
        const bad = { ...good, ...change } as Message
        assert.throws(() => encode(bad, format), { code: 'ERR_INVALID_MESSAGE' })
      }
      for (const bad of [null, 1, 'x', [], {}, { ...good, id: undefined }, { ...good, specversion: '1.0.2' }]) {
        assert.throws(() => decode(WRITERS[format](bad), format), { code: 'ERR_INVALID_MESSAGE' }, JSON.stringify(bad))
      }
    })

    it(`${format} does not silently drop unknown attributes or convert byte subclasses`, () => {
      const details = { attribute: 'colour' }
      const bad = { ...createMessage(1), colour: 'red' }
      assert.throws(() => encode(bad, format), { code: 'ERR_INVALID_MESSAGE', details })
      class Pixels extends Uint8Array {}
      assert.throws(() => encode(createMessage(new Pixels(3)), format), { code: 'ERR_UNREPRESENTABLE' })
    })

    it(`${format} reports the path of an unsupported value`, () => {
      const at = (change: object) => () => encode({ ...createMessage({}), ...change }, format)
      const details = (path: string, by = NAMES[format]) => ({
        code: 'ERR_UNREPRESENTABLE',
        details: { path, format: by }
      })
      assert.throws(at({ data: { items: [1, () => 2] } }), details('$.data.items[1]'))
      const thrower = Object.defineProperty({}, 'a', { enumerable: true, get: () => assert.fail('no') })
      assert.throws(at({ data: thrower }), details('$.data'))
      assert.throws(
        at({ security: { agent: 'p', when: new Date(NaN) } }),
        details('$.security.when', IN_EVENTS[format])
      )
    })

    it(`${format} ignores a trace that cannot be read`, () => {
      const { data, ...rest } = createMessage(1)
      const bad =
        format === 'messagepack' || format === 'erlang-term'
          ? { ...rest, data, trace: { traceparent: 'x' } }
          : { ...rest, data, traceparent: 'x' }
      const attributes = Object.fromEntries(
        Object.entries(bad).filter(([key]) => !['guarantee', 'routing', 'qos'].includes(key))
      )
      assert.equal(decode(WRITERS[format](attributes), format).trace, undefined)
    })
  }

  it('reads attributes that are getters', () => {
    class Lazy {
      specversion = '1.0' as const
      id = '1'
      source = '/a'
      type = 't'
      time = '2026-01-01T00:00:00Z'
      subject = undefined
      get data() {
        return { a: 1 }
      }
    }
    const plain = { specversion: '1.0', id: '1', source: '/a', type: 't', time: '2026-01-01T00:00:00Z', data: { a: 1 } }
    for (const format of FORMATS) assert.deepStrictEqual(decode(encode(new Lazy(), format), format), plain)
  })

  it('names an unsupported format', () => {
    for (const format of ['xml', 'yaml'] as unknown as Format[]) {
      assert.throws(() => encode(createMessage(1), format), { code: 'ERR_UNSUPPORTED', details: { format } })
      assert.throws(() => decode(new Uint8Array(1), format), { code: 'ERR_UNSUPPORTED', details: { format } })
    }
  })
})

/** Encodes attributes without validation. All but the four required ones become strings. */
function protobufEvent(given: unknown): Uint8Array {
  const { id, source, specversion: spec_version, type, data: _, ...rest } = Object(given) as Record<string, unknown>
  const texts = Object.entries(rest).filter(([, value]) => typeof value === 'string')
  const attributes = Object.fromEntries(texts.map(([name, text]) => [name, { ce_string: text }]))
  return schema('io.cloudevents.v1.CloudEvent').encode({ id, source, spec_version, type, attributes })
}
