import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import fc from 'fast-check'
import { decode, encode } from '../../../../protocols/envelope/codec.ts'
import { createMessage, type MessageAttributes } from '../../../../protocols/envelope/message/create.ts'
import { decodeEvent, encodeValue } from '../../../../protocols/envelope/protobuf/index.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { message } from '../arbitraries.ts'
import { schema, schemaOf } from './schema.ts'

const CloudEvent = schema('io.cloudevents.v1.CloudEvent')
const VALUE = 'type.googleapis.com/phoenix.envelope.v1.Value'
const plain = { id: '1', source: '/a', spec_version: '1.0', type: 't' }

/** Decodes a message with an independent implementation. */
const read = (data: unknown, attributes: MessageAttributes = {}) =>
  CloudEvent.decode(encode(createMessage(data, attributes), 'protobuf')) as Record<string, unknown> & {
    attributes: Record<string, object>
  }

describe('envelope: CloudEvents in Protobuf', () => {
  it('match the output of a Protobuf library [slow]', () => {
    fc.assert(
      fc.property(message, (original) => {
        let bytes: Uint8Array
        try {
          bytes = encode(original, 'protobuf')
        } catch (error) {
          assert.equal((error as MeshError).code, 'ERR_UNREPRESENTABLE')
          return
        }
        assert.deepEqual(CloudEvent.encode(CloudEvent.decode(bytes)), bytes)
      }),
      { numRuns: 1_000 }
    )
  })

  it('use the CloudEvents attribute types', () => {
    const { attributes, ...event } = read(1, {
      id: '7',
      source: '/a',
      type: 't',
      time: '2026-01-02T03:04:05.678Z',
      subject: 's',
      dataschema: 'https://example.com/s',
      datacontenttype: 'text/plain',
      routing: { target: 'x' },
      extensions: { flag: true, count: -5, word: 'w' }
    })
    assert.deepEqual([event['id'], event['source'], event['spec_version'], event['type']], ['7', '/a', '1.0', 't'])
    const { time, phoenixrouting, ...others } = JSON.parse(JSON.stringify(attributes))
    assert.deepEqual(time, { ce_timestamp: { seconds: '1767323045', nanos: 678_000_000 } })
    assert.deepEqual(JSON.parse(phoenixrouting.ce_string), { target: 'x', priority: 'normal' })
    assert.deepEqual(others, {
      subject: { ce_string: 's' },
      datacontenttype: { ce_string: 'text/plain' },
      dataschema: { ce_uri: 'https://example.com/s' },
      phoenixdelivery: { ce_string: '{"mode":"at-least-once","ordering":"none"}' },
      phoenixqos: { ce_string: '{"consistency":"eventual"}' },
      flag: { ce_boolean: true },
      count: { ce_integer: -5 },
      word: { ce_string: 'w' }
    })
  })

  it('put data in the standard field', () => {
    const json = { datacontenttype: 'application/json' }
    assert.equal(read('text')['text_data'], 'text')
    assert.equal(read('text', json)['text_data'], '"text"')
    assert.equal(
      read({ a: [1] }, { datacontenttype: 'application/problem+json; charset=UTF-8' })['text_data'],
      '{"a":[1]}'
    )
    assert.deepEqual(
      new Uint8Array(read(new Uint8Array([1, 2]), json)['binary_data'] as Uint8Array),
      new Uint8Array([1, 2])
    )
    for (const [data, attributes] of [[{ a: 1 }, {}] as const, [{ a: new Date(1) }, json] as const]) {
      const { proto_data } = read(data, attributes) as { proto_data?: { type_url: string; value: Uint8Array } }
      assert.equal(proto_data?.type_url, VALUE)
      assert.deepEqual(new Uint8Array(proto_data.value), encodeValue(data))
    }
  })

  it('can be read from other writers', () => {
    const given = {
      ...plain,
      attributes: {
        time: { ce_timestamp: { seconds: 1, nanos: 2_000 } },
        datacontenttype: { ce_string: 'application/json' },
        where: { ce_uri_ref: '/x' },
        raw: { ce_bytes: Buffer.from([1, 2]) },
        at: { ce_timestamp: { seconds: -1 } },
        count: { ce_integer: -2147483648 }
      },
      text_data: '{"a":1}'
    }
    const bytes = CloudEvent.encode(given)
    const event = decode(bytes, 'protobuf')
    assert.equal(event.time, '1970-01-01T00:00:01.000002Z')
    assert.deepEqual(event.data, { a: 1 })
    const extensions = { where: '/x', raw: 'AQI=', at: '1969-12-31T23:59:59.000Z', count: -2147483648 }
    assert.deepEqual(event.extensions, extensions)
    // Unchanged values keep their original attribute types.
    const again = { ...event, extensions: { ...extensions, where: '/y' } }
    const { attributes } = JSON.parse(JSON.stringify(CloudEvent.decode(encode(again, 'protobuf'))))
    assert.deepEqual(attributes.where, { ce_string: '/y' })
    assert.deepEqual(attributes.at, { ce_timestamp: { seconds: '-1' } })
    assert.deepEqual(Object.keys(attributes.raw), ['ce_bytes'])
  })

  it('reject a truncated varint of any length', () => {
    for (let length = 0; length < 10; length++) {
      const bytes = Uint8Array.of(15 << 3, ...Array(length).fill(0x80))
      assert.throws(() => decodeEvent(bytes), { code: 'ERR_MALFORMED' })
    }
  })

  it('reject malformed input [slow]', () => {
    const whole = encode(createMessage({ a: [1, 'two'] }, { datacontenttype: 'application/json' }), 'protobuf')
    const cut = fc.nat(whole.length - 1).map((length) => whole.subarray(0, length))
    fc.assert(
      fc.property(fc.oneof(fc.uint8Array({ maxLength: 80 }), cut), (bytes) => {
        try {
          // Truncation at a field boundary may leave a valid message.
          assert.ok(decode(bytes, 'protobuf').id)
        } catch (error) {
          assert.ok(error instanceof MeshError, String(error))
          assert.ok(['ERR_MALFORMED', 'ERR_INVALID_MESSAGE'].includes(error.code), error.code)
        }
      }),
      { numRuns: 3_000 }
    )
  })
})

describe('envelope: Protobuf between two versions of a schema', () => {
  /** The basis of a hypothetical later CloudEvents schema. */
  const published = readFileSync(
    new URL('../../../../protocols/envelope/protobuf/cloudevents.proto', import.meta.url),
    'utf8'
  )
  const later = published
    .replace(/^import .*$/gm, '')
    .replaceAll(/google\.protobuf\.(Any|Timestamp)/g, '$1')
    .replace('message CloudEventAttributeValue {', 'fixed32 checksum = 9;\n repeated Part parts = 10;\n$&')
    .replace('ce_timestamp = 7;', '$&\n double ce_double = 8;')
    .concat('message Part { string name = 1; } message Any { string type_url = 1; bytes value = 2; }')
    .concat('message Timestamp { int64 seconds = 1; int32 nanos = 2; }')
  const Later = schemaOf(later, 'io.cloudevents.v1.CloudEvent')
  const additions = { checksum: 77, parts: [{ name: 'a' }, { name: 'b' }] }

  it('is compatible in both directions and preserves unknown fields', () => {
    const given = {
      ...plain,
      attributes: { weight: { ce_double: 0.5 }, word: { ce_string: 'w' } },
      text_data: 'x',
      ...additions
    }
    const old = decode(Later.encode(given), 'protobuf')
    assert.deepEqual([old.data, old.extensions], ['x', { word: 'w' }])
    const relayed = { ...old, routing: { hops: 1 } }
    const back = JSON.parse(JSON.stringify(Later.decode(encode(relayed, 'protobuf'))))
    assert.deepEqual([back.checksum, back.parts], [additions.checksum, additions.parts])
    assert.deepEqual(back.attributes.weight, { ce_double: 0.5 })
    assert.deepEqual(back.attributes.phoenixrouting, { ce_string: '{"hops":1}' })
    assert.equal(Later.decode(encode(createMessage('y'), 'protobuf'))['text_data'], 'y')
  })

  it('carries data with an application schema as opaque bytes', () => {
    const old = schemaOf('syntax = "proto3"; message Order { string id = 1; int32 total = 2; }', 'Order')
    const text = 'syntax = "proto3"; message Order { string id = 1; int32 total = 2; string currency = 3; }'
    const later = schemaOf(text, 'Order')
    const type = 'type.googleapis.com/com.example.Order'
    const order = { id: 'o-1', total: 12, currency: 'EUR' }
    const sent = createMessage(
      { '@type': type, value: later.encode(order) },
      { dataschema: type.replace('type', 'https://type') }
    )
    const event = CloudEvent.decode(encode(sent, 'protobuf')) as { proto_data?: { type_url: string } }
    assert.equal(event.proto_data?.type_url, type)
    const relayed = decode(encode(decode(encode(sent, 'protobuf'), 'protobuf'), 'protobuf'), 'protobuf')
    assert.deepStrictEqual(relayed, sent)
    assert.deepEqual({ ...old.decode(relayed.data.value) }, { id: 'o-1', total: 12 })
    assert.deepEqual({ ...later.decode(relayed.data.value) }, order)
    assert.deepEqual({ ...later.decode(old.encode({ id: 'o-2', total: 1 })) }, { id: 'o-2', total: 1 })
  })
})
