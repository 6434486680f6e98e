import assert from 'node:assert/strict'
import { APICallError } from 'ai'
import fc from 'fast-check'
import { z } from 'zod'
import { readDataCopy } from '../../protocols/envelope/header/read-data.ts'
import type { Payload } from '../../protocols/envelope/message/message.ts'
import { MeshError, RemoteError } from '../../protocols/errors.ts'
import { encodeTrace } from '../../protocols/replicated-jobs/history.ts'
import { decodeStepError, encodeStepError } from '../../src/jobs/worker/step-error.ts'

function replayed(error: unknown): Payload {
  const value = encodeStepError(error)
  assert.ok(value.data.length <= 32_768)
  return decodeStepError(value)
}

const errorWith = (fields: object, message = 'failed'): Error => Object.assign(new Error(message), fields)

describe('the error of a step', () => {
  it('keeps any plain data, thrown alone or as a field [slow]', () => {
    const key = fc.oneof(fc.string(), fc.constantFrom('__proto__', '$set', 'name', 'cause'))
    const kinds = { withMap: true, withSet: true, withBigInt: true, withTypedArray: true }
    fc.assert(
      fc.property(fc.anything({ key, maxDepth: 2, maxKeys: 3, ...kinds }), (data) => {
        const error = errorWith({ data })
        assert.deepEqual(replayed(data), data)
        assert.deepEqual(replayed(error), error)
      }),
      { numRuns: 300 }
    )
  })

  it('keeps the class of built-in errors and of those of the mesh', () => {
    const shape = { name: 'Declined', code: 'E_CARD', message: 'no', retryable: true, thrown: true }
    const errors = [
      new MeshError('ERR_TIMEOUT', 'late', { details: { ms: 5 }, cause: new RangeError('why', { cause: 'text' }) }),
      new RemoteError(shape, { id: 'a' }),
      new AggregateError([new TypeError('a'), new SyntaxError('b'), 3], ''),
      errorWith({ code: 11_000, stdout: Buffer.from('out'), at: new Date(1) })
    ]
    for (const error of errors) {
      assert.deepEqual(replayed(error), error)
      assert.equal(replayed(error).stack, error.stack)
    }
    const timeout = replayed(new DOMException('late', 'TimeoutError'))
    assert.ok(timeout instanceof DOMException)
    assert.deepEqual([timeout.name, timeout.message, timeout.code], ['TimeoutError', 'late', 23])
  })

  it('gives any other class its nearest built-in one, with its name and fields', () => {
    class NotFound extends TypeError {
      override name = 'NotFound'
      get status() {
        return 404
      }
    }
    const error = replayed(new NotFound('gone'))
    assert.deepEqual([Object.getPrototypeOf(error.constructor), error.name, error.status], [TypeError, 'NotFound', 404])
    assert.equal(error.constructor.name, 'NotFound')
    const sdk = replayed(new APICallError({ message: 'busy', url: 'u', requestBodyValues: {}, statusCode: 429 }))
    assert.ok(APICallError.isInstance(sdk))
    assert.deepEqual([sdk.statusCode, sdk.isRetryable, sdk.requestBodyValues], [429, true, undefined])
  })

  it('is a new object each time', () => {
    const value = encodeStepError(errorWith({ body: {} }))
    const [first, second] = [decodeStepError(value), decodeStepError(value)] as Payload[]
    assert.ok(first !== second && first.body !== second.body)
  })

  it('keeps the status and headers of a response, but no credentials', () => {
    const headers = new Headers({ 'retry-after': '7' })
    const config = { headers: { authorization: 'secret' } }
    const client = new (class {
      key = 'secret'
    })()
    const response = { status: 429, data: { type: 'limit', parse() {} }, config, request: config }
    const cause = new Response('body', { status: 503, statusText: 'Busy', headers })
    const given = errorWith({ headers, config, client, response, cause })
    const error = replayed(given)
    assert.ok(!Buffer.from(encodeStepError(given).data).includes('secret'))
    assert.deepEqual(error.response, { status: 429, data: { type: 'limit' } })
    assert.ok(error.headers instanceof Headers && error.cause instanceof Response)
    assert.deepEqual([error.cause.status, error.cause.statusText], [503, 'Busy'])
    assert.deepEqual([error.headers.get('retry-after'), error.cause.headers.get('retry-after')], ['7', '7'])
    assert.equal(replayed(errorWith({ cause: Response.error() })).cause.status, 0)
  })

  it('cuts long texts and large fields before the fields to branch on [slow]', () => {
    const huge = '😀'.repeat(500_000)
    const many = Object.fromEntries(Array.from({ length: 5_000 }, (_, i) => [`field${i}`, huge]))
    const wanted = {
      requestID: 'r',
      status: 500,
      response: { data: huge, status: 502 },
      cause: errorWith({ code: 'E' })
    }
    const long = replayed(errorWith({ body: new Array(1e6).fill({ huge }), ...wanted }, `a${huge}`))
    assert.deepEqual([long.requestID, long.status, long.response.status, long.cause.code], ['r', 500, 502, 'E'])
    assert.ok(long.message.length > 1_000 && long.message.isWellFormed())
    const wide = replayed(errorWith({ ...many, ...wanted, isRetryable: true }))
    assert.deepEqual([wide.status, wide.response.status, wide.cause.code, wide.isRetryable], [500, 502, 'E', true])
    assert.equal(replayed(errorWith({ body: huge }, 'm'.repeat(2_000))).message.length, 2_000)
  })

  it('keeps getters and hidden lists, but no hidden objects', () => {
    class Busy extends Error {
      get retryable() {
        return true
      }
    }
    const busy = replayed(Object.defineProperty(new Busy(), 'options', { value: { token: 'secret' } }))
    assert.deepEqual([busy.retryable, busy.options], [true, undefined])
    assert.equal(replayed(z.string().safeParse(1).error).issues[0].code, 'invalid_type')
  })

  it('survives values that cannot be read or stored', () => {
    const { proxy, revoke } = Proxy.revocable({}, {})
    revoke()
    const error = errorWith({ proxy, status: 400, '\0class': { type: 'Headers' }, '\ud800': '\ud800' })
    error.cause = error
    Object.defineProperty(error, 'code', { get: () => assert.fail(), enumerable: true })
    Object.defineProperty(error, '__proto__', { value: { a: 1 }, enumerable: true })
    const copy = replayed(error)
    assert.equal(Object.getPrototypeOf(copy), Error.prototype)
    assert.deepEqual(Object.keys(copy), ['code', 'status', '\ufffd', '__proto__'])
    for (const thrown of [proxy, Symbol('s'), () => {}]) assert.equal(typeof replayed(thrown), 'string')
    let chain = new Error('first')
    for (let i = 0; i < 1_000; i++) chain = new Error('link', { cause: chain })
    assert.equal(replayed(chain).cause.cause.cause.message, 'link')
  })

  it('can be shown without being restored', () => {
    const error = errorWith({ code: 7, status: 429, cause: new TypeError('why') })
    const { code, data } = encodeStepError(error)
    const plain = readDataCopy(data, 0, code) as { status: number }
    assert.equal(plain.status, 429)
    assert.equal(encodeTrace(plain), encodeTrace(error))
  })
})
