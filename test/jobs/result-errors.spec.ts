import assert from 'node:assert/strict'
import { runInNewContext } from 'node:vm'
import { readData } from '../../protocols/envelope/header/read-data.ts'
import { MeshError } from '../../protocols/errors.ts'
import { encodeValue } from '../../src/jobs/values.ts'
import { createMesh } from '../../src/testing/index.ts'
import { collect, progressOf, REPLICATED } from './kit.ts'

function stored(value: unknown): unknown {
  const { code, data } = encodeValue(value, 'result', 1 << 20)
  return readData(data, code)
}

describe("errors in a handler's output", () => {
  it('keep their name, message, code and cause, and nothing else', () => {
    const cause = Object.assign(new RangeError('inner'), { code: 'E_INNER', token: 'secret' })
    const plain = { name: 'RangeError', message: 'inner', code: 'E_INNER' }
    const cases = [
      [new Error('outer', { cause }), { name: 'Error', message: 'outer', cause: plain }],
      [new AggregateError([cause, 7], 'all'), { name: 'AggregateError', message: 'all', errors: [plain, 7] }],
      [new DOMException('late', 'TimeoutError'), { name: 'TimeoutError', message: 'late', code: 23 }],
      [runInNewContext('new TypeError("realm")'), { name: 'TypeError', message: 'realm' }],
      [new Error('\ud83d', { cause: new WeakMap() }), { name: 'Error', message: '\ufffd', cause: '[WeakMap]' }],
      [new Error('x', { cause: { status: 429 } }), { name: 'Error', message: 'x', cause: { status: 429 } }],
      [new MeshError('ERR_LIMIT', 'x', { cause }), { ...new MeshError('ERR_LIMIT', 'x').toJSON(), cause: plain }],
      [Object.assign(new Error('x'), { toJSON: () => 'own form' }), 'own form']
    ]
    for (const [error, expected] of cases) {
      assert.deepEqual(stored(error), expected)
      assert.deepEqual(stored(new Map([['k', [{ error }]]])), new Map([['k', [{ error: expected }]]]))
    }
  })

  it('are cut where their causes form a cycle or a long chain', () => {
    const error = new Error('a')
    error.cause = new Error('b', { cause: error })
    const cause = { name: 'Error', message: 'b', cause: '[Circular]' }
    assert.deepEqual(stored(error), { name: 'Error', message: 'a', cause })
    let chain = error
    for (let i = 0; i < 1_000; i++) chain = new Error('link', { cause: chain })
    assert.match(JSON.stringify(stored(chain)), /\[Truncated\]/)
  })

  it('do not hide the path of another value that cannot be encoded', () => {
    assert.throws(() => stored({ pages: [new Error('x'), { render() {} }] }), {
      code: 'ERR_UNREPRESENTABLE',
      message: /a function at result\.pages\[1\]\.render$/
    })
  })

  it('reach the readers of a result and of progress', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true, controlPlane: { voters: [0] } })
    const outcomes = await Promise.allSettled(['page', Promise.reject(new Error('refused'))])
    const expected = [outcomes[0], { status: 'rejected', reason: { name: 'Error', message: 'refused' } }]
    const front = await mesh.nodes[0]!.agent('front')
    const worker = await mesh.nodes[1]!.agent('worker')
    worker.handle('work', (_message, ctx) => {
      ctx.progress(outcomes)
      return outcomes
    })
    const { jobs } = mesh.nodes[0]!
    const { id } = await front.send('worker', 1, REPLICATED)
    assert.deepEqual(await jobs.result('worker', id), expected)
    assert.deepEqual(progressOf(await mesh.run(collect(jobs.watch('worker', id)))), [expected])
  })
})
