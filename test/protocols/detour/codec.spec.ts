import assert from 'node:assert/strict'
import { decodeRequest, encodeRequest } from '../../../protocols/detour/codec.ts'

describe('a detour’s request', () => {
  const request = { target: 'there', ttl: 2, path: ['origin', 'relay'] }
  const bytes = encodeRequest(request)

  it('is decoded once complete, regardless of chunking', () => {
    for (let length = 0; length < bytes.length; length++)
      assert.equal(decodeRequest(bytes.subarray(0, length)), undefined)
    assert.deepEqual(decodeRequest(bytes), request)
  })

  it('is rejected for excess length, trailing bytes or too many relays', () => {
    const malformed = { code: 'ERR_MALFORMED' }
    assert.throws(() => decodeRequest(Uint8Array.of(255, 255)), malformed)
    assert.throws(() => decodeRequest(Uint8Array.of(...bytes, 0)), malformed)
    assert.throws(() => decodeRequest(encodeRequest({ ...request, ttl: 4 })), malformed)
    assert.throws(() => decodeRequest(encodeRequest({ ...request, path: ['a', 'b', 'c', 'd', 'e'] })), malformed)
    assert.throws(() => decodeRequest(encodeRequest({ ...request, path: [] })), malformed)
  })
})
