import assert from 'node:assert/strict'
import { transientOf } from '../../../src/delivery/transient-error.ts'
import { describedError } from '../../../src/gateways/http2/workers/worker-values.ts'

describe('an error that an HTTP worker describes', () => {
  const busy = { message: 'busy', status: 429, headers: { 'Retry-After': '2' } }

  it('is classified if its name is not text', () => {
    const error = describedError({ ...busy, name: { toString: 1 } }, [])
    assert.equal(error.stack, 'Error: busy')
    assert.deepEqual(transientOf(error, 0), { retryAfter: 2_000 })
  })

  it('may wrap a call that has thrown null', () => {
    for (const cause of [null, { message: 'null' }, { message: 'own', cause: { message: 'null', cause: null } }])
      assert.equal(transientOf(describedError({ message: 'failed', cause }, [null]), 0), undefined)
  })

  it('takes its verdict from a wrapper, whatever the messages are', () => {
    const thrown = { message: 'refused', status: 400, cause: { message: 'socket' } }
    for (const message of ['', 'other', 'refused', 'was refused']) {
      const error = describedError({ message, cause: { ...busy, message, cause: thrown } }, [thrown])
      assert.deepEqual(transientOf(error, 0), { retryAfter: 2_000 })
    }
  })

  it('has the delay that a member of its group asks for', () => {
    assert.deepEqual(transientOf(describedError({ message: 'failed', errors: [busy] }, []), 0), { retryAfter: 2_000 })
  })

  it('is classified however deeply its causes are nested', () => {
    let cause = {}
    for (let depth = 0; depth < 50_000; depth++) cause = { ...busy, cause }
    assert.deepEqual(transientOf(describedError({ message: 'failed', cause }, []), 0), { retryAfter: 2_000 })
  })
})
