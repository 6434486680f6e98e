import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { AgentCard } from '@a2a-js/sdk'
import FakeTimers from '@sinonjs/fake-timers'
import type { Message, Payload } from '../../../protocols/envelope/message/message.ts'
import type { Context } from '../../../src/agent/types.ts'
import type { Clock } from '../../../src/base/ports.ts'
import type { WatchedRequest } from '../../../src/gateways/a2a/remote/connect.ts'
import { RemoteCalls } from '../../../src/gateways/a2a/remote/remote-calls.ts'

interface Request {
  readonly signal: AbortSignal
  /** In seconds since the test began. */
  readonly time: number
  reply(result: object): Response
  /** Lets bytes arrive at 256 kbit/s. */
  download(seconds: number): Promise<void>
  /** Opens an event stream. Each event is due at its time in seconds, and an error breaks the stream. */
  stream(...events: [number, object][]): Response
}
type Script = (request: Request) => Response | Promise<Response>

const taskOf = (state: string, ...texts: string[]): object => ({
  id: 't',
  contextId: 'c',
  status: { state: `TASK_STATE_${state}` },
  artifacts: texts.length > 0 ? [{ artifactId: 'a', parts: texts.map((text) => ({ text })) }] : []
})
const chunk = (text: string): object => ({
  artifactUpdate: { taskId: 't', contextId: 'c', append: true, artifact: { artifactId: 'a', parts: [{ text }] } }
})
const DONE = { statusUpdate: { taskId: 't', contextId: 'c', status: { state: 'TASK_STATE_COMPLETED' } } }
const http =
  (status: number, headers = {}): Script =>
  () =>
    new Response('<html>Deploying</html>', { status, headers })
const broken =
  (code: string): Script =>
  () =>
    Promise.reject(new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) }))
const rpcError =
  (code: number): Script =>
  () =>
    Response.json({ jsonrpc: '2.0', id: 1, error: { code, message: 'No' } })
const hang: Script = ({ signal }) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
const working: Script = ({ reply }) => reply({ task: taskOf('WORKING') })
const finished: Script = ({ reply }) => reply(taskOf('COMPLETED', 'report'))

/** Calls an agent that exists only as a `fetch`, in virtual time. Returns the times of its requests too. */
async function call(
  script: { send: Script; get?: Script },
  { streaming = false, binding = 'JSONRPC', timeout = 3_600, taskId = '' } = {}
): Promise<{ values: unknown[]; error: Payload; send: number[]; get: number[]; cancel: number[] }> {
  const time = FakeTimers.createClock(0)
  const clock: Clock = {
    now: () => time.now,
    monotonic: () => time.now,
    endOfIteration: setImmediate,
    after(ms, fn) {
      const timer = time.setTimeout(fn, ms)
      return { cancel: () => time.clearTimeout(timer) }
    }
  }
  const seen = {
    values: [] as unknown[],
    error: undefined,
    send: [] as number[],
    get: [] as number[],
    cancel: [] as number[]
  }
  const send: typeof fetch = async (url, init) => {
    const { id, method = String(url) } = JSON.parse(String(init!.body ?? '{}'))
    const kind = /send/i.test(method) ? 'send' : /cancel/i.test(method) ? 'cancel' : 'get'
    const wrap = (result: object): string => JSON.stringify(id === undefined ? result : { jsonrpc: '2.0', id, result })
    seen[kind].push(time.now / 1_000)
    const stream: Request['stream'] = (...events) => {
      const start = (controller: ReadableStreamDefaultController): void => {
        init!.signal!.addEventListener('abort', () => controller.error(init!.signal!.reason))
        for (const [due, event] of events) {
          clock.after(due * 1_000, () => {
            if (event instanceof Error) controller.error(event)
            else if (!init!.signal!.aborted) controller.enqueue(Buffer.from(`data: ${wrap(event)}\n\n`))
          })
        }
      }
      return new Response(new ReadableStream({ start }), { headers: { 'content-type': 'text/event-stream' } })
    }
    const request = {
      signal: init!.signal!,
      time: time.now / 1_000,
      reply: (result: object) => new Response(wrap(result)),
      stream,
      async download(seconds: number) {
        for (let left = seconds; left > 0; left -= 5) {
          await new Promise<void>((resolve) => clock.after(5_000, resolve))
          init!.signal!.throwIfAborted()
          ;(init as WatchedRequest).arrived?.(160_000)
        }
      }
    }
    return (kind === 'cancel' ? finished : (script[kind] ?? finished))(request)
  }
  const supportedInterfaces = [{ url: 'http://agent.invalid', protocolBinding: binding, protocolVersion: '1.0' }]
  const card = AgentCard.fromJSON({ supportedInterfaces, capabilities: { streaming } })
  const calls = new RemoteCalls({ clock, callerOf: () => 'caller', card: () => card, createFetch: () => send })
  const abort = new AbortController()
  clock.after(timeout * 1_000, () => abort.abort())
  const message = {
    id: 'm',
    source: '',
    data: 'hi',
    extensions: { a2arequest: JSON.stringify({ message: { taskId } }) }
  }
  const context = { signal: abort.signal, deadline: timeout * 1_000 } as Context
  let isOver = false
  void (async () => {
    for await (const value of calls.call('', message as unknown as Message, context)) seen.values.push(value)
  })()
    .catch((error) => (seen.error = error))
    .finally(() => (isOver = true))
  while (!(await nextTurn().then(() => isOver))) time.next()
  return seen
}

describe('a remote A2A agent during an outage', () => {
  const outages = {
    '429': http(429),
    '502': http(502),
    '503': http(503),
    '504': http(504),
    "a proxy's 404": http(404),
    'a page instead of JSON': http(200),
    'refused connections': broken('ECONNREFUSED'),
    'reset connections': broken('ECONNRESET'),
    'internal errors': rpcError(-32603),
    'polls that hang': hang
  }
  for (const [name, outage] of Object.entries(outages)) {
    it(`is polled through five minutes of ${name}`, async () => {
      for (const binding of name === 'internal errors' ? ['JSONRPC'] : ['JSONRPC', 'HTTP+JSON']) {
        const get: Script = (request) => (request.time < 300 ? outage : finished)(request)
        const seen = await call({ send: working, get }, { binding })
        assert.deepEqual([seen.error, seen.values, seen.send, seen.cancel], [undefined, ['report'], [0], []])
        assert.ok(seen.get.length < 70 && seen.get.at(-1)! < 340, String(seen.get))
      }
    })
  }

  it('is left alone for as long as Retry-After says', async () => {
    for (const value of ['40', new Date(40_000).toUTCString()]) {
      const get: Script = (request) => (request.time < 1 ? http(503, { 'retry-after': value }) : finished)(request)
      assert.deepEqual((await call({ send: working, get })).get.map(Math.round), [0, 40])
    }
  })

  it('is asked until the caller leaves, but not after it has refused', async () => {
    assert.deepEqual((await call({ send: working, get: http(503) }, { timeout: 100 })).cancel, [100])
    for (const get of [rpcError(-32001), rpcError(-32601), http(401)]) {
      const seen = await call({ send: working, get })
      assert.ok(seen.error && seen.get.length === 8)
    }
  })

  it('gets a message again only if it has not run', async () => {
    for (const outage of [http(429), http(503, { 'retry-after': '2' }), broken('ECONNREFUSED')]) {
      const send: Script = (request) => (request.time < 100 ? outage : working)(request)
      assert.deepEqual((await call({ send })).values, ['report'])
      const { error, send: times } = await call({ send }, { timeout: 50 })
      assert.ok(error && error.code !== 'ERR_ABORTED' && times.at(-1)! <= 45)
    }
    for (const send of [http(500), http(502, { 'retry-after': '1' }), http(503), http(504), broken('ECONNRESET')]) {
      const seen = await call({ send })
      assert.ok(seen.error && seen.send.length === 1)
    }
  })

  it('has taken an answer whose response was lost, if its task no longer waits', async () => {
    assert.deepEqual((await call({ send: http(504) }, { taskId: 't' })).values, ['report'])
    assert.deepEqual((await call({ send: hang }, { taskId: 't' })).values, ['report'])
    const get: Script = ({ reply }) => reply(taskOf('INPUT_REQUIRED'))
    assert.match((await call({ send: http(504), get }, { taskId: 't' })).error.message, /504/)
  })

  it('sends a large task or event once over a slow link', async () => {
    const get: Script = (request) => request.download(500).then(() => finished(request))
    const polled = await call({ send: working, get })
    assert.deepEqual([polled.values, polled.get.length], [['report'], 1])
    const send: Script = ({ stream, download }) => {
      void download(95)
      return stream([0, { task: taskOf('WORKING') }], [100, chunk('a')], [100, DONE])
    }
    const streamed = await call({ send }, { streaming: true })
    assert.deepEqual([streamed.values, streamed.get], [['a'], []])
  })

  describe('whose stream is silent', () => {
    const streaming = true
    const opening: [number, object][] = [
      [0, { task: taskOf('WORKING') }],
      [0, chunk('a')]
    ]

    it('is polled, and no part comes twice', async () => {
      const send: Script = ({ stream }) => stream(...opening, [16, chunk('b')], [17, chunk('c')])
      const get: Script = ({ reply, time }) => reply(time < 20 ? taskOf('WORKING', 'ab') : taskOf('COMPLETED', 'abc'))
      assert.deepEqual((await call({ send, get }, { streaming })).values, ['a', 'b', 'c'])
    })

    it('keeps the stream while the task has no news, or cannot be read', async () => {
      const send: Script = ({ stream }) => stream(...opening, [100, chunk('b')], [100, DONE])
      const unchanged: Script = ({ reply }) => reply(taskOf('WORKING', 'a'))
      for (const get of [unchanged, hang, rpcError(-32601)]) {
        const seen = await call({ send, get }, { streaming })
        assert.ok(seen.error === undefined && seen.values.join() === 'a,b' && seen.get.length <= 6)
      }
    })

    it('does not take its old question for a new one', async () => {
      const send: Script = ({ stream }) => stream([0, { task: taskOf('INPUT_REQUIRED') }], [50, chunk('a')], [50, DONE])
      const get: Script = ({ reply }) => reply(taskOf('INPUT_REQUIRED'))
      assert.deepEqual((await call({ send, get }, { streaming, taskId: 't' })).values, ['a'])
    })

    it('does not get the message again when a poll is declined and the stream breaks', async () => {
      const send: Script = ({ stream }) => stream(...opening, [16, new Error('reset')])
      const get: Script = (request) =>
        request.time < 16 ? http(429)(request) : request.reply(taskOf('COMPLETED', 'ab'))
      const seen = await call({ send, get }, { streaming })
      assert.deepEqual([seen.values, seen.send], [['a', 'b'], [0]])
    })
  })
})
