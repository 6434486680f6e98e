import assert from 'node:assert/strict'
import fc from 'fast-check'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { type PartReader, readerFor, writerFor } from '../../../protocols/http2/parts.ts'
import { errorOf, problemOf } from '../../../protocols/http2/problem.ts'

const VALUES = [
  undefined,
  null,
  1,
  'a\nb',
  { at: new Date(7) },
  new Uint8Array([1, 2, 3]),
  new Uint8Array(0),
  [2n ** 65n]
]

/** Decodes the chunks after splitting them again. */
function readAll(reader: PartReader, bytes: Uint8Array, cuts: readonly number[]): unknown[] {
  const values: unknown[] = []
  let from = 0
  for (const cut of [...cuts, bytes.length]) {
    const to = Math.min(bytes.length, from + cut)
    if (to > from) values.push(...reader.push(bytes.slice(from, to)))
    from = to
  }
  values.push(...reader.end())
  return values
}

describe('a stream of values as a body', () => {
  for (const [medium, values] of [
    [Media.parts, VALUES],
    [Media.lines, [null, 1, 'a\nb', { a: [1] }]]
  ] as const) {
    it(`round-trips as ${medium} regardless of chunking`, () => {
      const writer = writerFor(medium, values[0])
      const bytes = Buffer.concat(values.flatMap((value) => writer.write(value)))
      fc.assert(
        fc.property(fc.array(fc.nat(9)), (cuts) => {
          assert.deepEqual(readAll(readerFor(writer.type, 1_000), bytes, cuts), values)
        })
      )
    })
  }

  it('allows only bytes after starting with bytes', () => {
    const writer = writerFor('*/*', new Uint8Array(1))
    assert.equal(writer.type, 'application/octet-stream')
    assert.throws(() => writer.write('text'), { code: 'ERR_UNREPRESENTABLE' })
    assert.equal(writer.fail(problemOf(new Error('broken'))), undefined)
  })

  it('reports the code of a stream error', () => {
    const writer = writerFor(Media.parts, 1)
    const [error] = [new RemoteError({ name: 'Own', code: 'E_OWN', message: 'not now', retryable: true, thrown: true })]
    const reader = readerFor(Media.parts, 1_000)
    assert.throws(() => reader.push(writer.fail(problemOf(error))!), {
      name: 'Own',
      code: 'E_OWN',
      message: 'not now',
      thrown: true
    })
  })

  it('rejects oversized, truncated and unknown parts', () => {
    assert.throws(() => readerFor(Media.parts, 10).push(Buffer.from([100, 1])), { code: 'ERR_MESSAGE_TOO_LARGE' })
    assert.throws(() => readerFor(Media.lines, 10).push(Buffer.alloc(11, 0x20)), { code: 'ERR_MESSAGE_TOO_LARGE' })
    assert.throws(() => readerFor(Media.parts, 10).push(Buffer.from([1, 0x44])), { code: 'ERR_PROTOCOL' })
    const reader = readerFor(Media.parts, 10)
    reader.push(Buffer.from([5, 1, 1]))
    assert.throws(() => reader.end(), { code: 'ERR_MALFORMED' })
  })
})

describe('a failure as a body', () => {
  it('decodes to the same error', () => {
    const problem = problemOf(new MeshError('ERR_NO_RESPONDERS', 'nobody'))
    assert.deepEqual(problem, {
      status: 404,
      title: 'RoutingError',
      detail: 'nobody',
      code: 'ERR_NO_RESPONDERS',
      retryable: true
    })
    const error = errorOf(404, Buffer.from(JSON.stringify(problem)))
    assert.deepEqual([error.name, error.code, error.message], ['RoutingError', 'ERR_NO_RESPONDERS', 'nobody'])
  })

  it('is ERR_HTTP with the status if problem details are missing', () => {
    for (const body of ['', '<html>', '[]', 'null', '{"code":1}']) {
      const { code, details } = errorOf(502, Buffer.from(body))
      assert.deepEqual([code, details], ['ERR_HTTP', { status: 502 }])
    }
  })

  it('has status 500 for any handler error', () => {
    const thrown = new RemoteError({ name: 'E', code: 'ERR_NO_RESPONDERS', message: '', retryable: true, thrown: true })
    assert.equal(problemOf(thrown).status, 500)
  })
})
