import assert from 'node:assert/strict'
import { MeshError, RemoteError } from '../../protocols/errors.ts'
import { isUnavailable } from '../../src/delivery/failures.ts'

const told = (code: string, thrown: boolean): RemoteError =>
  new RemoteError({ name: 'MeshError', code, message: '', retryable: true, thrown })

describe('errors that mean an unavailable receiver', () => {
  // protocols/point-to-point lets a receiver refuse a number with ERR_LIMIT, but the number at the floor is always
  // accepted.
  for (const code of ['ERR_NO_RESPONDERS', 'ERR_QUEUE_FULL', 'ERR_OVERLOADED', 'ERR_LIMIT', 'ERR_STORAGE'] as const) {
    it(`include ${code}, unless a handler threw it`, () => {
      assert.equal(isUnavailable(told(code, false)), true)
      assert.equal(isUnavailable(new MeshError(code, '')), true)
      assert.equal(isUnavailable(told(code, true)), false)
    })
  }

  it('include silence, but not a handler timeout', () => {
    assert.equal(isUnavailable(new MeshError('ERR_TIMEOUT', '')), true)
    assert.equal(isUnavailable(told('ERR_TIMEOUT', false)), false)
  })
})
