import assert from 'node:assert/strict'
import { fromCloudEvent } from '../../../protocols/envelope/cloudevents.ts'
import { createMessage } from '../../../protocols/envelope/message/create.ts'
import { fromHttp, toHttp } from '../../../protocols/http2/events.ts'

const EVENT = { 'ce-specversion': '1.0', 'ce-id': '1', 'ce-source': '/a', 'ce-type': 't' }
const XML = '<?xml version="1.0" encoding="ISO-8859-1"?><p>é</p>'
const hex = (text: string) => Buffer.from(text, 'hex')

describe('text over HTTP', () => {
  it('is decoded by its mark, label or declaration, and otherwise kept as bytes', () => {
    const bodies: [string, Buffer, unknown][] = [
      ['text/plain; charset=utf-16', hex('feff00e9'), 'é'],
      ['text/plain; charset=utf-16', hex('00e9'), 'é'],
      ['text/plain; charset=utf-16', hex('e900'), 'é'],
      ['text/csv', hex('fffee900'), 'é'],
      ['text/plain; charset=utf-32', hex('fffe000000f60100'), '😀'],
      ['text/plain;; charset="windows-1252";', hex('80'), '€'],
      ['text/plain; charset=Shift_JIS', hex('82a0'), 'あ'],
      ['text/plain; charset=cp932', hex('82a0'), 'あ'],
      ['text/plain; charset=euc_kr', hex('b0a1'), '가'],
      ['text/plain; charset=utf_16_le', hex('e900'), 'é'],
      ['text/plain; charset=iso8859_15', hex('a4'), '€'],
      ["text/plain; charset='utf-8-sig'", hex('c3a9'), 'é'],
      ['text/plain; charset=us-ascii', hex('c3a9'), 'é'],
      ['text/plain; charset=IBM437', hex('82'), Uint8Array.of(0x82)],
      ['text/plain; charset=iso-2022-kr', hex('0e3021'), Uint8Array.of(0x0e, 0x30, 0x21)],
      ['multipart/mixed; boundary=--=_a/b; x="c=d/e"', hex('01'), Uint8Array.of(1)],
      ['text/plain', hex('e9'), Uint8Array.of(0xe9)],
      ['application/xml', Buffer.from(XML, 'latin1'), XML],
      ['application/json;', Buffer.from('\ufeff7'), 7],
      ['application/json; charset=iso-8859-1', hex('22e922'), 'é'],
      ['application/json; charset=iso-8859-1', Buffer.from('"é"'), 'é'],
      ['application/json; charset=utf-16le', Buffer.from('"é"', 'utf16le'), 'é']
    ]
    for (const [type, body, data] of bodies) {
      assert.deepEqual(fromHttp({ ...EVENT, 'content-type': type }, body, 0)[0]!.data, data, type)
    }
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

  it('survives in a header that the sender did not escape', () => {
    const headers = { ...EVENT, 'ce-id': Buffer.from('café').toString('latin1') }
    assert.equal(fromHttp(headers, hex(''), 0)[0]!.id, 'café')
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
