import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import fc from 'fast-check'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { adviceFor, transientOf } from '../../../src/delivery/transient-error.ts'
import { assertNotTransient, assertTransient, NOW, rejectionOf, replayed } from './kit.ts'

const errorWith = (fields: object): Error => Object.assign(new Error('failed'), fields)
const busy = errorWith({ status: 503 })

describe('the classification of an error', () => {
  it('follows its own retryable and retryAfter before anything else', () => {
    assertNotTransient(errorWith({ retryable: false, retryAfter: 5, status: 503, cause: busy }))
    assertTransient(errorWith({ retryable: true, status: 400, code: 'insufficient_quota' }))
    assertTransient(errorWith({ retryAfter: 5, status: 400, headers: { 'retry-after': '9' } }), 5)
    assertTransient(errorWith({ retryable: true, cause: errorWith({ retryAfter: 7 }) }), 7)
    assertTransient(errorWith({ retryAfter: Number.POSITIVE_INFINITY }), 86_400_000)
  })

  it('ignores a retryAfter that is no delay', () => {
    for (const retryAfter of [Number.NaN, -1, '5', null]) {
      assertNotTransient(errorWith({ status: 400, retryAfter }))
      assertTransient(errorWith({ status: 503, retryAfter }))
    }
  })

  it('never follows its text', () => {
    for (const text of ['503 Service Unavailable', 'ECONNRESET', 'overloaded_error', 'fetch failed']) {
      assertNotTransient(text)
      assertNotTransient(new TypeError(text, { cause: text }))
    }
  })

  it('recognises the codes of network failures, in the cause of a client error too', () => {
    const codes = ['ETIMEDOUT', 'ENOTFOUND', 'EAI_AGAIN', 'EPIPE', 'EHOSTUNREACH', 'ENETUNREACH', 'ENETDOWN']
    for (const code of [...codes, 'UND_ERR_CONNECT_TIMEOUT', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT']) {
      const cause = new TypeError('fetch failed', { cause: errorWith({ code }) })
      assertTransient(cause)
      assertTransient(errorWith({ name: 'APIConnectionError', cause }))
    }
    assertNotTransient(errorWith({ code: 'ENOENT' }))
  })

  it("follows the name of an HTTP worker's connection error", () => {
    assertTransient({ name: 'APIConnectionError', message: 'failed' })
    assertTransient({ name: 'APIConnectionError', message: 'failed', cause: { name: 'ConnectError' } })
  })

  it('follows the reason of an abort', async () => {
    const abortedBy = (signal: AbortSignal) => rejectionOf(sleep(60_000, undefined, { signal }))
    assertNotTransient(await abortedBy(AbortSignal.abort()))
    assertTransient(await abortedBy(AbortSignal.timeout(1)))
  })

  it("leaves another library's TimeoutError alone, such as that of a selector which never matches", () => {
    class TimeoutError extends Error {
      override name = 'TimeoutError'
    }
    assertNotTransient(new TimeoutError())
  })

  it('is transient for several errors only if all are, with the longest delay', () => {
    const limited = (retryAfter: number) => errorWith({ retryAfter })
    assertTransient(new AggregateError([limited(5), busy, limited(9)]), 9)
    assertTransient(new AggregateError([busy], '', { cause: null }))
    assertNotTransient(new AggregateError([busy, new TypeError('bug')]))
    assertNotTransient(new AggregateError([]))
  })

  it('follows the flag of a mesh error, except for used retries and a failed child', () => {
    assertTransient(new MeshError('ERR_TIMEOUT', 'late'))
    assertNotTransient(new MeshError('ERR_TTL', 'expired'))
    assertTransient(new MeshError('ERR_MAX_RETRIES', 'gave up', { cause: busy }))
    assertNotTransient(new MeshError('ERR_MAX_RETRIES', 'gave up', { cause: new TypeError('bug') }))
    const shape = { name: 'Error', code: 'E_X', message: 'no', retryable: true }
    assertTransient(new RemoteError({ ...shape, advice: { transient: true, retryAfter: 5 } }), 5)
    assertNotTransient(new RemoteError({ ...shape, child: { agent: 'a', id: 'j/c' } }))
  })

  it("joins the handler's options in the advice", () => {
    const options = { maxRetries: 5 }
    assert.deepEqual(adviceFor(errorWith({ retryAfter: 9 }), options, NOW), {
      ...options,
      transient: true,
      retryAfter: 9
    })
    assert.deepEqual(adviceFor(new Error('bug'), options, NOW), options)
    assert.equal(adviceFor(new Error('bug'), undefined, NOW), undefined)
  })

  // The shape is that of axios's lib/core/AxiosError.js.
  describe('of axios', () => {
    class AxiosHeaders {
      toJSON() {
        return { ...this }
      }
    }
    const axiosError = (code: string, more: object = {}) =>
      errorWith({ name: 'AxiosError', isAxiosError: true, code, config: {}, request: {}, ...more })
    const answered = (status: number, data: unknown = '', headers: object = {}) =>
      axiosError(status < 500 ? 'ERR_BAD_REQUEST' : 'ERR_BAD_RESPONSE', {
        response: { status, data, headers: Object.assign(new AxiosHeaders(), headers), config: {}, request: {} }
      })

    it('follows the response', () => {
      assertTransient(answered(503))
      assertTransient(answered(429, '', { 'retry-after': '7' }), 7_000)
      assertNotTransient(answered(404))
      assertNotTransient(answered(429, { error: { code: 'insufficient_quota' } }))
    })

    it('tells a timeout and a network failure from an abort', () => {
      for (const code of ['ECONNABORTED', 'ERR_NETWORK', 'ECONNREFUSED']) assertTransient(axiosError(code))
      assertNotTransient(
        axiosError('ERR_CANCELED', { name: 'CanceledError', cause: errorWith({ code: 'ECONNRESET' }) })
      )
      assertNotTransient(axiosError('ERR_INVALID_URL'))
    })
  })

  // The shapes are those of Smithy's deserializer and retry middleware, and of its node-http-handler.
  describe('of the AWS SDK', () => {
    const awsError = (name: string, httpStatusCode: number, more: object = {}) =>
      errorWith({ name, $fault: httpStatusCode < 500 ? 'client' : 'server', $metadata: { httpStatusCode }, ...more })

    it('follows the status, $retryable and the names of throttling', () => {
      assertTransient(awsError('ServiceUnavailableException', 503))
      assertTransient(awsError('SomeException', 409, { $retryable: {} }))
      for (const name of ['ThrottlingException', 'Throttling', 'ProvisionedThroughputExceededException'])
        assertTransient(awsError(name, 400))
      assertNotTransient(awsError('ValidationException', 400, { $retryable: undefined }))
      assertNotTransient(awsError('ServiceQuotaExceededException', 400))
      assertNotTransient(awsError('NotImplemented', 501))
    })

    it('follows $fault in a stream, which has no status', () => {
      assertTransient(errorWith({ name: 'InternalServerException', $fault: 'server' }))
      assertTransient(errorWith({ name: 'ThrottlingException', $fault: 'client' }))
      assertNotTransient(errorWith({ name: 'ValidationException', $fault: 'client' }))
    })

    it('tells a timeout from an abort', () => {
      assertTransient(errorWith({ name: 'TimeoutError', $metadata: { attempts: 3 } }))
      assertNotTransient(errorWith({ name: 'AbortError', $metadata: { attempts: 1 } }))
    })

    it('has the delay of the hidden $response, which a step does not store', () => {
      const value = { statusCode: 429, headers: { 'retry-after': '4' } }
      const error = Object.defineProperty(awsError('ThrottlingException', 429), '$response', { value })
      assert.deepEqual(transientOf(error, NOW), { retryAfter: 4_000 })
      assert.deepEqual(transientOf(replayed(error), NOW), { retryAfter: undefined })
    })
  })

  // The shape is that of js-genai's src/errors.ts.
  it('of @google/genai follows the status, and not the delay in its text', () => {
    const message = JSON.stringify({ error: { status: 'RESOURCE_EXHAUSTED', details: [{ retryDelay: '30s' }] } })
    for (const status of [429, 503]) assertTransient(errorWith({ name: 'ApiError', message, status }))
    assertNotTransient(errorWith({ name: 'ApiError', message, status: 400 }))
  })

  describe('of a hostile value', () => {
    const fail = (): never => {
      throw new Error('trap')
    }

    it('survives proxies and getters that throw', () => {
      const revoked = Proxy.revocable([], {})
      revoked.revoke()
      const headers = { [Symbol.toStringTag]: 'Headers', get: fail }
      for (const value of [revoked.proxy, new Proxy({}, { get: fail, has: fail, getPrototypeOf: fail })]) {
        for (const error of [value, { cause: value }, { errors: value }, { response: value, headers }])
          assert.equal(transientOf(error, NOW), undefined)
        assert.ok(transientOf({ status: 503, cause: value, headers }, NOW))
        assert.ok(transientOf({ status: 503, errors: value }, NOW))
      }
      assert.ok(transientOf(Object.defineProperty({ status: 503 }, 'code', { get: fail }), NOW))
    })

    it('ends on cycles and endless causes', () => {
      const cycle = new AggregateError([])
      cycle.errors = Array(1_000).fill(cycle)
      const endless: object = new Proxy({}, { get: (_, key) => (key === 'cause' ? endless : undefined) })
      for (const error of [cycle, endless]) assert.equal(transientOf(error, NOW), undefined)
      assert.ok(transientOf(Object.assign(cycle, { status: 503 }), NOW))
    })

    it('reads a bounded number of items from nested lists', () => {
      let reads = 0
      const counted = (item: unknown) =>
        new Proxy([], {
          has: () => true,
          get(list, key) {
            if (key === 'length') return 2 ** 32 - 1
            if (typeof key !== 'string' || !/^\d/.test(key)) return Reflect.get(list, key)
            reads++
            return item
          }
        })
      assert.equal(transientOf({ errors: counted({ errors: counted(1) }) }, NOW), undefined)
      assert.ok(reads <= 10_000, `${reads} reads`)
    })

    it('is transient for a large AggregateError only if all of it was read [slow]', () => {
      assert.ok(transientOf(new AggregateError(Array(1_000).fill(busy)), NOW))
      assert.equal(transientOf(new AggregateError(Array(100_000).fill(busy)), NOW), undefined)
    })

    it('gives a delay that the wire accepts', () => {
      const key = fc.constantFrom('cause', 'errors', 'retryable', 'retryAfter', 'status', 'headers', 'retry-after')
      const values = [fc.double(), fc.double().map(String), fc.boolean(), fc.constantFrom(503, null, 'GMT')]
      fc.assert(
        fc.property(fc.object({ key, values, maxDepth: 2 }), (error) => {
          const ms = transientOf(error, NOW)?.retryAfter ?? 0
          assert.ok(Number.isInteger(ms) && ms >= 0 && ms <= 86_400_000)
        })
      )
    })
  })
})
