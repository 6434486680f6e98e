import assert from 'node:assert/strict'
import { PROTOCOL_LEVEL } from '../../protocols/level.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { plainNode } from '../kit/plain-http.ts'

describe('the route commands', function () {
  this.timeout(60_000)
  const stack = new AsyncDisposableStack()
  let gateway: Awaited<ReturnType<typeof plainNode>>
  let agent: string
  let count = 0

  const result = () => gateway.node.jobs.result(agent, 'job')
  const pull = async (query = `?commands=true&level=${PROTOCOL_LEVEL}`) =>
    (await gateway.post(`/agents/${agent}/jobs${query}`, undefined, { prefer: 'wait=50' })).body

  /** Begins an attempt. Its commands belong to the handler unless they name another frame. */
  async function begin() {
    const { id } = await pull()
    const state = { cursor: undefined, first: 0 }
    const post = (body: object) => gateway.post(`/jobs/${id}/commands`, { ...state, commands: [], ...body })
    async function send(commands: object[]) {
      const { status, body } = await post({ commands: commands.map((one) => ({ frame: '0', ...one })) })
      if (status !== 200) return status
      state.first = body.received
      if (body.events.length > 0) state.cursor = body.cursor
      return body.events
    }
    async function next(...commands: object[]) {
      let events = await send(commands)
      while (events.every?.(({ kind }) => kind === 'idle')) events = await send([])
      return events
    }
    assert.deepEqual(await next(), [{ kind: 'run', frame: '0' }])
    return { post, next }
  }

  before(async () => {
    const dataDir = stack.use(await temporaryFolder()).path
    gateway = stack.use(await plainNode({}, { dataDir, controlPlane: { expect: 1 } }))
  })
  beforeEach(async () => {
    agent = `worker-${++count}`
    await gateway.post(`/replicated/jobs/${agent}?id=job`, 1)
  })
  after(() => stack.disposeAsync())

  it('runs the exchange of its specification, and ignores repeated commands', async () => {
    const { next, post } = await begin()
    const step = { op: 'step', frame: '0', call: 1, name: 'ask' }
    const [run] = await next(step)
    assert.partialDeepStrictEqual(run, { kind: 'run', frame: '1.0', call: 1 })
    assert.equal((await post({ first: 0, commands: [step], push: true })).body.received, 1)
    assert.deepEqual(await next({ op: 'return', frame: '1.0', data: 'tea' }), [{ kind: 'value', call: 1, data: 'tea' }])
    assert.equal(await next({ op: 'return', after: 1, data_base64: 'AP8=' }), 204)
    assert.deepEqual(await result(), new Uint8Array([0, 255]))
  })

  it('refuses invalid requests, and the attempt goes on', async () => {
    const { next, post } = await begin()
    const refusals = [
      [{ commands: [{ op: 'return', frame: '0' }, { op: 'jump' }] }, /commands\.1\.op/],
      [{ commands: [{ op: 'throw', frame: '0', error: {} }] }, /an error with a "message"/],
      [{ cursor: 'x' }, /cursor/],
      [{ first: 3 }, /the number 0, not 3/]
    ] as const
    for (const [body, pattern] of refusals) {
      const answer = await post(body)
      assert.equal(answer.status, 400)
      assert.match(answer.body.detail, pattern)
    }
    const [invalid] = await next({ op: 'child', call: 1, name: 'a', agent: 'b', query: 'to=all' })
    assert.partialDeepStrictEqual(invalid, { kind: 'error', call: 1, error: { code: 'ERR_USAGE' } })
    assert.equal(await next({ op: 'return', after: 1, data: 'done' }), 204)
    assert.equal(await result(), 'done')
  })

  const busy = { message: 'busy', status: 503, cause: { message: 'socket' } }
  for (const [what, thrown, wrapping, isTransient] of [
    ['a null cause', busy, { cause: null }, true],
    ['the null cause of that step', { ...busy, cause: null }, { cause: { ...busy, cause: null } }, true],
    ['a shortened cause', busy, { cause: { message: 'bu' } }, true],
    ['a permanent wrapper', busy, { cause: { message: 'still busy', retryable: false, cause: busy } }, false],
    ['a wrapper without a cause', busy, { cause: { message: 'no', retryable: false, cause: null } }, false],
    ['a group', busy, { cause: null, errors: [busy] }, true],
    ["a group with the worker's own error", busy, { errors: [busy, { message: 'bug' }] }, false]
  ] as const) {
    it(`retries the step that an error wraps, and classifies it with ${what} [slow]`, async () => {
      const ask = { op: 'step', call: 1, name: 'ask' }
      const first = await begin()
      await first.next(ask)
      await first.next({ op: 'throw', frame: '1.0', error: thrown })
      await first.next({ op: 'step', call: 2, after: 1, name: 'log' })
      await first.next({ op: 'return', frame: '2.0' })
      await first.next({ op: 'throw', after: 2, error: { message: 'failed', ...wrapping }, causes: [1] })
      const second = await begin()
      const [attempt] = (await gateway.node.jobs.get(agent, 'job'))!.history!
      assert.deepEqual([attempt!.step, attempt!.transient === true], ['ask', isTransient])
      assert.partialDeepStrictEqual(await second.next(ask), [{ kind: 'run', call: 1 }])
      await second.next({ op: 'return', frame: '1.0' })
      await second.next({ op: 'return', after: 1 })
    })
  }

  it('needs a pull with commands=true', async () => {
    const { id } = await pull('')
    const { status, body } = await gateway.post(`/jobs/${id}/commands`, { first: 0, commands: [] })
    assert.deepEqual([status, body.code], [400, 'ERR_USAGE'])
    await gateway.post(`/jobs/${id}/reply`)
  })
})
