import assert from 'node:assert/strict'
import { on, once } from 'node:events'
import { request as httpRequest } from 'node:http'
import { text } from 'node:stream/consumers'
import { WebSocket } from 'ws'
import { incompatible, PROTOCOL_LEVEL } from '../../../protocols/level.ts'
import { toOAuthName } from '../../../src/base/core/oauth-name.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { AUDIENCE, MockIssuer } from './mock-issuer.ts'

const TOKEN = 'sixteen-letters-or-more'
const HELLO = { op: 'hello', worker: 'one', concurrency: 1, lease: 30_000, operations: [{ type: 'ask' }] }

const LEVEL = { op: 'level', level: PROTOCOL_LEVEL, release: '1.0' }

const socketTo = (url: string, headers = {}, agent = 'worker') =>
  new WebSocket(`${url.replace('http', 'ws')}/agents/${agent}/channel`, { headers })

async function refusalOf(socket: WebSocket) {
  const [, response] = await once(socket, 'unexpected-response')
  return [response.statusCode, JSON.parse(await text(response)).code]
}

/** The test plays the worker. */
async function connect(url: string, headers = {}) {
  const socket = socketTo(url, headers)
  const messages = on(socket, 'message', { close: ['close'] })
  const closed = new Promise((resolve) => socket.on('close', resolve))
  const items = (async function* () {
    for await (const [message] of messages) yield* JSON.parse(message)
  })()
  await once(socket, 'open')
  const send = (...all: object[]) => socket.send(JSON.stringify(all))
  const next = async () => (await items.next()).value
  /** Confirms the job, and returns this value from its handler. */
  async function run(job: number, data: unknown) {
    send({ op: 'commands', job, request: { first: 0, commands: [] } })
    const { cursor } = await next()
    send({ op: 'commands', job, request: { cursor, first: 0, commands: [{ op: 'return', frame: '0', data }] } })
    assert.deepEqual(await next(), { kind: 'end', job })
  }
  return { socket, closed, send, next, run, [Symbol.dispose]: () => socket.terminate() }
}

async function serve(url: string, hello = {}, headers = {}) {
  const worker = await connect(url, headers)
  worker.send(LEVEL)
  assert.deepEqual(await worker.next(), { kind: 'level' })
  worker.send({ ...HELLO, ...hello }, { op: 'pull', until: 1 })
  assert.deepEqual(await worker.next(), { kind: 'ready' })
  return worker
}

describe("a worker's channel", () => {
  it('passes the checks of any other request', async () => {
    await using gateway = await plainNode({ tokens: { shop: TOKEN }, workers: { shop: ['worker'] } })
    const { url } = gateway
    const headers = { authorization: `Bearer ${TOKEN}` }
    assert.deepEqual(await refusalOf(socketTo(url)), [401, 'ERR_UNTRUSTED'])
    assert.deepEqual(await refusalOf(socketTo(url, headers, 'other')), [403, 'ERR_FORBIDDEN'])
    assert.deepEqual(await refusalOf(socketTo(url, { ...headers, origin: 'https://a.example' })), [
      403,
      'ERR_FORBIDDEN'
    ])
    assert.deepEqual(await refusalOf(socketTo(url, headers, 'a/b')), [404, 'ERR_USAGE'])
    const stripped = await fetch(`${url}/agents/worker/channel`, { headers })
    assert.equal(stripped.status, 426)
    assert.match(await stripped.text(), /headers Upgrade and Connection/)
    using worker = await serve(url, {}, headers)
    const reply = gateway.post('/agents/worker/requests/ask', 1, headers)
    await worker.run((await worker.next()).job, 2)
    assert.equal((await reply).body, 2)
  })

  it('is refused like a pull if the worker has another protocol level', async () => {
    await using gateway = await plainNode()
    const next = { level: PROTOCOL_LEVEL + 1, release: '9.0.0' }
    const refusal = {
      code: 'ERR_INCOMPATIBLE',
      detail: incompatible('The worker', next, 'this gateway').message
    }
    using worker = await connect(gateway.url)
    worker.send({ op: 'level', ...next })
    assert.partialDeepStrictEqual(await worker.next(), { kind: 'error', problem: refusal })
    const pulled = await gateway.post(`/agents/worker/jobs?unknown=1&level=${next.level}&release=9.0.0`)
    assert.partialDeepStrictEqual(pulled, { status: 400, body: refusal })
    assert.deepEqual(gateway.node.agents('worker'), [])
  })

  it('needs a level, as a pull with commands does, but no other pull', async () => {
    await using gateway = await plainNode()
    using worker = await connect(gateway.url)
    worker.send(HELLO)
    assert.equal((await worker.next()).problem.code, 'ERR_INCOMPATIBLE')
    const pull = (query: string) => gateway.post(`/agents/worker/jobs?type=a${query}`, null, { prefer: 'wait=0' })
    assert.equal((await pull('&commands=true')).body.code, 'ERR_INCOMPATIBLE')
    assert.deepEqual(gateway.node.agents('worker'), [])
    assert.equal((await pull('')).status, 204)
  })

  it('leaves requests with another Upgrade header alone', async () => {
    await using gateway = await plainNode()
    await gateway.node.agent('echo', { handle: { say: ({ data }) => data } })
    const headers = { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'content-type': 'application/json' }
    const request = httpRequest(`${gateway.url}/agents/echo/requests/say`, { method: 'POST', headers }).end('"tea"')
    assert.equal(await text((await once(request, 'response'))[0]), '"tea"')
  })

  for (const [name, message, code] of [
    ['text that is not JSON', 'tea', 'ERR_MALFORMED'],
    ['an invalid hello', JSON.stringify([{ ...HELLO, lease: 0 }]), 'ERR_MALFORMED'],
    ['an item before the hello', '[{"op":"leave"}]', 'ERR_USAGE'],
    ['a second hello', JSON.stringify([HELLO, HELLO]), 'ERR_USAGE']
  ] as const) {
    it(`closes with an error after ${name}`, async () => {
      await using gateway = await plainNode()
      using worker = await connect(gateway.url)
      worker.send(LEVEL)
      await worker.next()
      worker.socket.send(message)
      assert.equal((await worker.next()).problem.code, code)
      await worker.closed
    })
  }

  it('detaches only the attempt whose request is invalid', async () => {
    await using gateway = await plainNode()
    using worker = await serve(gateway.url)
    const reply = gateway.post('/agents/worker/requests/ask', 1)
    const { job, pulled } = await worker.next()
    worker.send({ op: 'commands', job, request: { first: 0, commands: [{ op: 'dance' }] } })
    assert.deepEqual(await worker.next(), { kind: 'detached', job })
    worker.send({ op: 'attach', job: -1, id: pulled.id }, { op: 'attach', job: -2, id: 'unknown' })
    const answers = [await worker.next(), await worker.next()].sort((a, b) => b.job - a.job)
    assert.deepEqual(answers, [
      { kind: 'attached', job: -1 },
      { kind: 'detached', job: -2 }
    ])
    await worker.run(-1, 2)
    assert.equal((await reply).body, 2)
  })

  it("does not attach another caller's attempt", async () => {
    const tokens = { shop: TOKEN, till: `${TOKEN}-too` }
    await using gateway = await plainNode({ tokens, workers: { shop: ['worker'], till: ['worker'] } })
    const [shop, till] = Object.values(tokens).map((token) => ({ authorization: `Bearer ${token}` }))
    using worker = await serve(gateway.url, {}, shop)
    const reply = gateway.post('/agents/worker/requests/ask', 1, shop)
    const { job, pulled } = await worker.next()
    using other = await serve(gateway.url, {}, till)
    other.send({ op: 'attach', job: -1, id: pulled.id })
    assert.deepEqual(await other.next(), { kind: 'detached', job: -1 })
    await worker.run(job, 2)
    assert.equal((await reply).body, 2)
  })

  for (const how of ['leaves', 'disconnects']) {
    it(`gives a request to another worker if its worker ${how} before it has begun`, async () => {
      await using gateway = await plainNode()
      using first = await serve(gateway.url)
      const reply = gateway.post('/agents/worker/requests/ask', 1)
      assert.equal((await first.next()).kind, 'job')
      using second = await serve(gateway.url, { worker: 'two' })
      if (how === 'leaves') first.send({ op: 'leave' })
      else first.socket.terminate()
      await second.run((await second.next()).job, 2)
      assert.equal((await reply).body, 2)
    })
  }

  it('continues the instance of a worker that connects again, and closes its former connection', async () => {
    await using gateway = await plainNode()
    const instances = () => gateway.node.agents('worker').map(({ instance }) => instance)
    using first = await serve(gateway.url)
    const before = instances()
    using second = await serve(gateway.url)
    await first.closed
    assert.deepEqual(instances(), before)
    const reply = gateway.post('/agents/worker/requests/ask', 1)
    await second.run((await second.next()).job, 2)
    assert.equal((await reply).body, 2)
  })

  it('closes when its token expires', async function () {
    this.timeout(30_000)
    await using issuer = await MockIssuer.start()
    const oauth = { issuer: issuer.url, audience: AUDIENCE }
    await using gateway = await plainNode({ oauth, workers: { [toOAuthName('alice')]: ['worker'] } })
    // Tokens are accepted for 30 s after their end. A slow machine tries again with a longer one.
    for (let seconds = 2; ; seconds *= 2) {
      const token = await issuer.sign({ exp: Math.floor(Date.now() / 1_000) - 30 + seconds })
      using worker = await connect(gateway.url, { authorization: `Bearer ${token}` }).catch((error) => {
        if (seconds > 4) throw error
      })
      if (worker === undefined) continue
      worker.send(HELLO)
      assert.equal(await worker.closed, 1001)
      return
    }
  })
})
