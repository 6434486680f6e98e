import assert from 'node:assert/strict'
import { fromCloudEvent } from '../../../protocols/envelope/cloudevents.ts'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import { fromHttp, toHttp } from '../../../protocols/http2/events.ts'
import { notificationDataOf } from '../../../protocols/http2/notifications.ts'
import { PARAMETERS, parseQuery } from '../../../protocols/http2/query.ts'

const EVENT = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/a', 'ce-type': 't' }
const XML = '<?xml version="1.0" encoding="ISO-8859-1"?><p>é</p>'
const hex = (text: string) => Buffer.from(text, 'hex')

describe('text over HTTP', () => {
  const read = (type: string, body: Buffer): unknown => fromHttp({ ...EVENT, 'content-type': type }, body, 0)[0]!.data

  it('has the charset of its byte order mark or its label, or else is UTF-8', () => {
    const bodies: [string, Buffer, unknown][] = [
      ['text/plain', hex('c3a9'), 'é'],
      ['text/plain', hex('efbbbfc3a9'), 'é'],
      ['text/plain', hex('efbfbd'), '\ufffd'],
      ["text/plain; charset='UTF8'", hex('efbbbfc3a9'), 'é'],
      ['text/plain; charset=us-ascii', hex('c3a9'), 'é'],
      ['text/plain; charset=iso-8859-1', hex('efbbbfc3a9'), 'é'],
      ['text/csv', hex('fffee900'), 'é'],
      ['application/json', Buffer.from('\ufeff"é"', 'utf16le'), 'é'],
      ['text/plain; charset=utf-16', hex('feff00e9'), 'é'],
      ['text/plain; charset=utf-16le', hex('e900'), 'é'],
      ['text/plain;; charset="windows-1252";', hex('80'), '€'],
      ['text/plain; charset=Shift_JIS', hex('82a0'), 'あ'],
      ['application/xml; charset=iso-8859-1', Buffer.from(XML, 'latin1'), XML],
      ['multipart/mixed; boundary=--=_a/b; x="c=d/e"', hex('01'), Uint8Array.of(1)],
      ['application/json;', Buffer.from('\ufeff7'), 7],
      ['application/json; charset=iso-8859-1', Buffer.from('"é"'), 'é']
    ]
    for (const [type, body, data] of bodies) assert.deepEqual(read(type, body), data, type)
  })

  it('is refused with the cause if it could become wrong text', () => {
    const bodies: [string, Buffer, RegExp][] = [
      ['text/plain', hex('e9'), /not valid UTF-8/],
      ['text/plain; charset=us-ascii', hex('e9'), /not valid UTF-8/],
      ['application/xml', Buffer.from(XML, 'latin1'), /not valid UTF-8/],
      ['text/plain; charset=Shift_JIS', hex('82'), /not valid SHIFT_JIS/],
      ['text/plain; charset=IBM437', hex('82'), /unsupported charset "IBM437"/],
      ['text/plain; charset=utf-32', hex('fffe000000f60100'), /is UTF-32/],
      ['text/plain; charset=utf-16', hex('00e9'), /without a byte order mark/],
      ['application/json; charset=iso-8859-1', hex('22e922'), /not valid UTF-8/],
      ['application/json; charset=utf-16le', Buffer.from('"é"', 'utf16le'), /not valid UTF-8/]
    ]
    for (const [type, body, message] of bodies)
      assert.throws(() => read(type, body), { code: 'ERR_MALFORMED', message }, type)
  })

  it('round-trips under any content type, and so do bytes', () => {
    for (const datacontenttype of [
      'text/plain',
      'text/html; charset=latin1',
      'application/xml',
      'application/yaml',
      'application/json; charset=utf-16'
    ]) {
      for (const data of ['', 'é😀', '\ufeffa', XML, Uint8Array.of(0xff), new Uint8Array(0)]) {
        const { headers, body } = toHttp(createMessage(data, { datacontenttype }), 'binary')
        assert.deepEqual(fromHttp(headers, Buffer.from(body), 0)[0]!.data, data, datacontenttype)
        if (data === XML) assert.match(headers['content-type']!, /charset=utf-8$/)
      }
    }
  })

  it('must be percent-encoded UTF-8 in a header, a query and a form', () => {
    const form = (text: string) =>
      notificationDataOf({ 'content-type': 'application/x-www-form-urlencoded' }, Buffer.from(text))
    const query = (text: string) => parseQuery(`/?%=%&id=${text}`, PARAMETERS.notify, 'ignore').id
    const header = (text: string) => fromHttp({ ...EVENT, 'ce-id': text }, hex(''), 0)[0]!.id
    const valid = 'caf%C3%A9%25%EF%BF%BD'
    assert.deepEqual([header(valid), query(valid), query('a+b=c')], ['café%\ufffd', 'café%\ufffd', 'a b=c'])
    assert.deepEqual(form(`a=${valid}&b=é`), { a: 'café%\ufffd', b: 'é' })
    const lax = 'räume%20100%'
    assert.deepEqual([header(lax), query(lax), form(`a=${lax}`)], ['räume 100%', 'räume 100%', { a: 'räume 100%' }])
    for (const text of ['caf%E9', '%ED%A0%80', Buffer.from('café').toString('latin1')]) {
      assert.throws(() => header(text), { code: 'ERR_MALFORMED', message: /"ce-id" must be percent-encoded UTF-8/ })
      assert.throws(() => query(text), { code: 'ERR_USAGE', message: /"id" must be percent-encoded UTF-8/ })
    }
    assert.throws(() => form('a=caf%E9'), { code: 'ERR_MALFORMED', message: /must be percent-encoded UTF-8/ })
  })
})

describe("cloud vendors' events", () => {
  const read = (more: object) => fromCloudEvent({ specversion: '1.0', id: '1', source: '/a', type: 't', ...more }, 0)

  it('are repaired', () => {
    assert.deepEqual(read({ dataschema: '#', subject: '' }), read({}))
    assert.deepEqual(read({ dataSchema: '#1.0', methodName: 'get' }).extensions, {
      dataversion: '1.0',
      methodname: 'get'
    })
    assert.equal(read({ time: '2026-01-02T03:04:05.1234567' }).time, '2026-01-02T03:04:05.1234567Z')
    assert.equal(read({ source: '/groups/{é}' }).source, '/groups/%7B%C3%A9%7D')
    assert.equal(read({ source: '/blobs/50%[1]#a%20b#c' }).source, '/blobs/50%25%5B1%5D#a%20b%23c')
    assert.equal(read({ source: '//[::1]/a' }).source, '//[::1]/a')
    assert.deepEqual(read({ data: null, data_base64: 'AQ==' }).data, Uint8Array.of(1))
  })

  it("include Google's audit events, whose schema has no scheme", () => {
    const schema = 'type.googleapis.com/google.logging.v2.LogEntry'
    assert.equal(fromHttp({ ...EVENT, 'ce-dataschema': schema }, hex(''), 0)[0]!.dataschema, `https://${schema}`)
  })

  it('are rejected if two attributes differ only in case', () => {
    assert.throws(() => read({ Type: 'other' }), { code: 'ERR_INVALID_MESSAGE' })
  })
})
