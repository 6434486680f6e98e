import assert from 'node:assert/strict'
import { Authenticator } from '../../../src/gateways/http2/listener/authenticator.ts'

const NOBODY = { authorized: false, getPeerX509Certificate: () => undefined }

describe('callers over HTTP/2', () => {
  it('are identified by token in preference to a certificate', () => {
    const callers = new Authenticator({
      tokens: { shop: 'the-token-of-the-shop', till: 'the-token-of-the-till' },
      anonymous: undefined
    })
    assert.equal(callers.nameOf('Bearer the-token-of-the-till', NOBODY), 'till')
    assert.equal(callers.nameOf('bearer the-token-of-the-shop', NOBODY), 'shop')
    for (const wrong of ['', 'Bearer ', 'Bearer the-token-of-the-shop ', 'the-token-of-the-shop', undefined]) {
      assert.equal(callers.nameOf(wrong, NOBODY), undefined)
    }
  })
})
