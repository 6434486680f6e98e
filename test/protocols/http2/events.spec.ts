import assert from 'node:assert/strict'
import fc from 'fast-check'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { type EventContent, fromHttp, replyToHttp, toHttp } from '../../../protocols/http2/events.ts'
import { fromHeaderValue, toHeaderValue } from '../../../protocols/http2/header-values.ts'

const NOW = Date.parse('2026-01-02T03:04:05.678Z')
const EVENT = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/a', 'ce-type': 't' }

function read({ headers, body }: EventContent): Message {
  return fromHttp(headers, Buffer.from(body), NOW)[0]!
}

describe('messages over HTTP', () => {
  it('round-trip any data in both modes', () => {
    const messages = [
      createMessage(
        { at: new Date(5), big: 2n ** 70n, bytes: new Uint8Array([1]) },
        { subject: 'räume 100% "x"', source: '/a?b=c' }
      ),
      createMessage(new Uint8Array([0, 255]), { datacontenttype: 'image/png' }),
      createMessage('just text', { datacontenttype: 'text/plain; charset=UTF-8' }),
      createMessage({ $set: 1 }, { extensions: { partitionkey: 'p 1', count: 7 } }),
      createMessage(undefined, { routing: { key: 'k' }, qos: { deadline: NOW } })
    ]
    for (const message of messages) {
      for (const mode of ['binary', 'structured'] as const) {
        const { datacontenttype, extensions, ...there } = read(toHttp(message, mode))
        const { datacontenttype: type, extensions: own, ...here } = message
        assert.deepEqual(there, here)
        assert.ok(datacontenttype === type || mode === 'binary')
        // Header values are always strings.
        assert.deepEqual(Object.entries(extensions ?? {}).map(String), Object.entries(own ?? {}).map(String))
      }
    }
  })

  it('decode identically on the fast path', () => {
    const short = fromHttp({ ...EVENT, 'content-type': 'application/json' }, Buffer.from('{"a":1}'), NOW)
    const long = fromHttp({ ...EVENT, 'content-type': 'application/json', 'ce-x': 'y' }, Buffer.from('{"a":1}'), NOW)
    assert.deepEqual([{ ...short[0], extensions: { x: 'y' } }], long)
    assert.throws(() => fromHttp({ ...EVENT, 'ce-source': 'no uri' }, Buffer.alloc(0), NOW), {
      code: 'ERR_INVALID_MESSAGE'
    })
    assert.throws(() => fromHttp({ ...EVENT, 'content-type': 'none' }, Buffer.alloc(0), NOW), {
      code: 'ERR_INVALID_MESSAGE'
    })
  })

  it('identify the responder and return a trace only if the request had one', () => {
    const trace = { traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01' }
    const reply = createMessage(
      { a: 1 },
      { source: '/agent', type: 't.reply', trace, routing: { correlation: '1' } },
      NOW
    )
    const { headers, body } = replyToHttp(reply, true)
    assert.deepEqual(headers, {
      'ce-specversion': '1.0',
      'ce-id': reply.id,
      'ce-source': '/agent',
      'ce-type': 't.reply',
      'ce-time': '2026-01-02T03:04:05.678Z',
      'content-type': 'application/json',
      ...trace
    })
    assert.equal(body, '{"a":1}')
    assert.equal(replyToHttp(reply, false).headers['traceparent'], undefined)
  })

  it('are rejected if they are not valid events', () => {
    const refused = (headers: object, body: string, code: string) =>
      assert.throws(() => fromHttp(headers as Record<string, string>, Buffer.from(body), NOW), { code })
    const structured = { 'content-type': 'application/cloudevents+json; charset=utf-8' }
    refused({}, '', 'ERR_INVALID_MESSAGE')
    refused(structured, '{', 'ERR_MALFORMED')
    refused(structured, '[]', 'ERR_INVALID_MESSAGE')
    refused(structured, 'null', 'ERR_INVALID_MESSAGE')
    const long = { specversion: '1.0', id: '1', type: 'test', source: `/${'x'.repeat(2 ** 14)}` }
    refused(structured, JSON.stringify(long), 'ERR_MESSAGE_TOO_LARGE')
    refused({ 'content-type': 'application/cloudevents-batch+json' }, '{}', 'ERR_MALFORMED')
    refused(
      { 'content-type': 'application/cloudevents-batch+json' },
      JSON.stringify(Array(1_001).fill({})),
      'ERR_LIMIT'
    )
    refused({ 'content-type': 'application/cloudevents+xml' }, '<event/>', 'ERR_UNSUPPORTED')
    refused({ ...EVENT, 'content-type': 'text/plain; charset=nothing' }, 'a', 'ERR_MALFORMED')
  })
})

describe('attributes as header values', () => {
  it('are printable ASCII and round-trip', () => {
    fc.assert(
      fc.property(fc.string({ unit: 'grapheme' }), (text) => {
        const value = toHeaderValue(text)
        assert.match(value, /^[\x21-\x7e]*$/)
        assert.equal(fromHeaderValue('ce-id', value), text)
      })
    )
  })

  it('are read as other systems write them', () => {
    assert.equal(fromHeaderValue('ce-id', 'Euro%20%E2%82%AC%20%F0%9F%98%80'), 'Euro € 😀')
    assert.equal(fromHeaderValue('ce-id', '"with \\"spaces\\""'), 'with "spaces"')
    assert.equal(fromHeaderValue('ce-id', '100%'), '100%')
  })
})
