import assert from 'node:assert/strict'
import * as errors from '../../protocols/errors.ts'

describe('errors from another copy of the package', () => {
  const shape = { name: 'Busy', code: 'ERR_BUSY', message: 'busy', retryable: true, advice: { retryAfter: 5 } }
  let other: typeof errors

  before(async () => {
    other = await import(new URL('../../protocols/errors.ts?copy', import.meta.url).href)
    assert.notEqual(other.MeshError, errors.MeshError)
  })

  it('are instances of the same classes, and keep their retry advice', () => {
    const local = new other.MeshError('ERR_TIMEOUT', 'late')
    const remote = new other.RemoteError(shape)
    assert.deepEqual([local instanceof errors.MeshError, local instanceof errors.RemoteError], [true, false])
    assert.deepEqual([remote instanceof errors.MeshError, remote instanceof errors.RemoteError], [true, true])
    assert.deepEqual(errors.adviceOf(remote), shape.advice)
  })

  it('are not instances of a subclass, and other values are not mesh errors', () => {
    class Own extends errors.MeshError {}
    assert.ok(new Own('ERR_TIMEOUT', 'late') instanceof Own)
    assert.ok(!(new other.MeshError('ERR_TIMEOUT', 'late') instanceof Own))
    const copied = { ...new other.MeshError('ERR_TIMEOUT', 'late') }
    for (const value of [new Error('plain'), copied, null, 'text']) assert.ok(!(value instanceof errors.MeshError))
  })
})
