import assert from 'node:assert/strict'
import { once } from 'node:events'
import { request } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import type { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { DecodeBudget } from '../../../src/base/decode-budget.ts'
import type { HttpExchange } from '../../../src/gateways/http2/listener/exchange.ts'
import { HttpServer } from '../../../src/gateways/http2/listener/server.ts'
import { type Context, createNode } from '../../../src/index.ts'
import { VirtualTime } from '../../../src/testing/time.ts'
import { http2Node } from '../../kit/http2-node.ts'
import { plainNode } from '../../kit/plain-http.ts'
import { needs } from '../../kit/programs.ts'
import { until } from '../../kit/until.ts'

const MIB = 2 ** 20
/** 256 kbit/s. */
const BYTES_PER_MS = 32

/** A listener with the default timeout in virtual time, and real sockets. */
async function listener(version: string, heldBytes = 256 * MIB) {
  const time = new VirtualTime()
  const refusals: string[] = []
  let asked = Promise.withResolvers<HttpExchange>()
  const address = { host: '127.0.0.1', port: 0, gate: undefined, certificates: undefined }
  const callers = { mutual: false, tokens: {}, anonymous: 'anonymous', certifiedName: undefined }
  const limits = { connections: 10, streams: 100, timeout: 30_000, handshakeTimeout: 10_000, heldBytes }
  const server = new HttpServer(
    { ...address, ...callers, ...limits, decoding: new DecodeBudget(MIB) },
    { asked: (exchange) => asked.resolve(exchange), refused: (_, { message }) => refusals.push(message) },
    time.clock()
  )
  await server.start()
  const session = version === 'HTTP/2' ? connectHttp2(server.url!).on('error', () => {}) : undefined
  const post = async () => {
    asked = Promise.withResolvers()
    const client: Writable =
      session?.request({ ':method': 'POST' }) ?? request(server.url!, { method: 'POST', agent: false })
    const response = new Promise<AsyncIterable<Buffer>>((resolve) =>
      client.on('response', (message) => resolve(session ? client : message))
    )
    client.on('error', () => {}).write('x')
    const exchange = await asked.promise
    let outcome: number | string | undefined
    const body = exchange.body(16 * MIB).then(
      ({ length }) => (outcome = length),
      ({ code }) => (outcome = code)
    )
    let sent = 1
    const send = async (bytes: number, ms = bytes / BYTES_PER_MS): Promise<void> => {
      if (outcome !== undefined) return
      client.write(Buffer.alloc(bytes))
      sent += bytes
      while (exchange.heldBytes < sent && outcome === undefined) await new Promise(setImmediate)
      await time.advance(ms)
    }
    const end = () => {
      client.end()
      return body
    }
    return { exchange, response, send, end }
  }
  const stop = async (): Promise<void> => {
    session?.destroy()
    await Promise.all([server.stop(0), time.advance(1)])
  }
  return { time, refusals, session, post, [Symbol.asyncDispose]: stop }
}

for (const version of ['HTTP/1.1', 'HTTP/2']) {
  describe(`the ${version} listener at 256 kbit/s`, () => {
    it('carries the largest body in both directions', async () => {
      await using http = await listener(version)
      const { exchange, response, send, end } = await http.post()
      for (let i = 0; i < 64; i++) await send(MIB / 4 - 1)
      assert.equal(await end(), 16 * MIB - 63)
      exchange.answer(200, {}, Buffer.alloc(16 * MIB))
      let bytes = 0
      for await (const { length } of await response) {
        bytes += length
        await http.time.advance(length / BYTES_PER_MS)
      }
      assert.deepEqual([bytes, http.refusals], [16 * MIB, []])
    })

    it('ends a body that trickles after a fast start', async () => {
      await using http = await listener(version)
      const { send } = await http.post()
      await send(MIB, 0)
      for (let i = 0; i < 35; i++) await send(10, 1_000)
      assert.match(http.refusals.join(), /stalled/)
    })

    it('gives the memory of the slowest overdue body to a new one', async () => {
      await using http = await listener(version, 4 * MIB)
      const [steady, slow] = [await http.post(), await http.post()]
      await slow.send(2 * MIB, 0)
      for (let i = 0; i < 40; i++) {
        await slow.send(1_000, 0)
        await steady.send(32_000)
      }
      const fresh = await http.post()
      await fresh.send(2 * MIB, 0)
      assert.deepEqual(
        [await fresh.end(), await slow.end(), await steady.end()],
        [2 * MIB + 1, 'ERR_OVERLOADED', 1_280_001]
      )
    })

    it('charges an overdue response to the same budget', async () => {
      await using http = await listener(version, 4 * MIB)
      const { exchange, end } = await http.post()
      await end()
      exchange.answer(200, {}, Buffer.alloc(16 * MIB))
      await http.time.advance(32_000)
      assert.match(http.refusals.join(), /buffer for bodies is full/)
    })
  })
}

describe('streams of one slow HTTP/2 connection', () => {
  it('may wait for each other, with wide windows only while a large body arrives', async () => {
    await using http = await listener('HTTP/2')
    const [first, second] = [await http.post(), await http.post()]
    for (let i = 0; i < 8; i++) await first.send(MIB / 4)
    assert.equal(http.session!.remoteSettings.initialWindowSize, 8 * MIB)
    assert.deepEqual([await first.end(), await second.end()], [2 * MIB + 1, 1])
    await http.time.advance(1_000)
    await until('narrow windows', () => http.session!.remoteSettings.initialWindowSize === MIB)
  })
})

/** A TCP proxy that carries 500 kB/s in each direction of a connection. */
async function slowLink(target: string) {
  const url = new URL(target)
  const port = Number(url.port)
  const sockets: Socket[] = []
  async function* paced(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) yield await sleep(chunk.length / 500, chunk)
  }
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: '127.0.0.1', noDelay: true })
    sockets.push(near, far)
    void Promise.allSettled([pipeline(near, paced, far), pipeline(far, paced, near)])
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  url.port = `${(server.address() as AddressInfo).port}`
  const close = (): void => {
    for (const socket of sockets) socket.destroy()
    server.close()
  }
  return { url: url.origin, [Symbol.dispose]: close }
}

describe('a transfer that outlasts its timeout [slow]', () => {
  const LARGE = 'x'.repeat(750_000)

  it("keeps a worker's lease, also through another gateway", async () => {
    await using holder = await plainNode()
    await using other = await plainNode({}, { bootstrap: holder.node.multiaddrs })
    using link = await slowLink(other.url)
    await other.node.ready({ peers: 1 })
    const pulled = holder.post('/agents/worker/jobs?lease=1000')
    await until('the agent', () => holder.node.agents('worker').length > 0)
    const reply = holder.post('/agents/worker/requests?type=work&timeout=20000', 1)
    const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(LARGE) }
    assert.equal((await fetch(`${link.url}/jobs/${(await pulled).body.id}/reply`, init)).status, 204)
    assert.equal((await reply).body.length, LARGE.length)
  })

  for (const place of ['the gateway', 'another node']) {
    it(`stops the default timeout of a request from ${place} to a worker`, async () => {
      const limits = { requestTimeout: 3_000 }
      await using holder = await plainNode({}, { limits })
      await using other = await plainNode({}, { limits, bootstrap: holder.node.multiaddrs })
      using link = await slowLink(holder.url)
      const { node } = place === 'the gateway' ? holder : other
      const front = await node.agent('front')
      const body = JSON.stringify(LARGE.repeat(3))
      const ask = async (answers: boolean, options = {}) => {
        const pulled = holder.post('/agents/worker/jobs')
        await until('the agent', () => node.agents('worker').length > 0)
        const outcome = front.request('worker', 1, { type: 'work', ...options }).then(
          ({ data }) => data.length,
          ({ code }) => code
        )
        const url = `${link.url}/jobs/${(await pulled).body.id}/reply`
        if (answers) await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
        return outcome
      }
      assert.equal(await ask(true), 3 * LARGE.length)
      assert.equal(await ask(true, { timeout: 3_000 }), 'ERR_TIMEOUT')
      assert.equal(await ask(false), 'ERR_TIMEOUT')
    })
  }

  needs('openssl').it('reaches another mesh and returns, unless the caller has set the timeout', async () => {
    await using stack = new AsyncDisposableStack()
    const { node, url, trust } = await http2Node()
    stack.defer(() => node.stop({ drain: false }))
    let runs = 0
    const deadline = (_: unknown, context: Context): unknown => context.deadline ?? 'none'
    await node.agent('worker', { handle: { count: () => ++runs, large: () => LARGE, deadline } })
    const link = stack.use(await slowLink(url))
    const transports = { http2: { peers: { [link.url]: { ca: trust.ca } } } }
    const near = await createNode({ transports, limits: { requestTimeout: 1_000 } })
    stack.defer(() => near.stop({ drain: false }))
    const front = await near.agent('front')
    await until('the agent', () => near.agents('worker').length > 0)
    const [part] = await Array.fromAsync(front.stream('worker', 1, { type: 'deadline' }))
    const upload = await front.request('worker', ReadableStream.from([1]), { type: 'deadline' })
    assert.deepEqual([part!.data, upload.data], ['none', 'none'])
    const replies = await Promise.all([
      front.request('worker', LARGE, { type: 'count' }),
      front.request('worker', 1, { type: 'large' })
    ])
    assert.ok(replies[0].data === 1 && replies[1].data === LARGE)
    await assert.rejects(front.request('worker', Buffer.from(LARGE), { type: 'count', timeout: 200 }), {
      code: 'ERR_TIMEOUT',
      message: /\d+ bytes of the request had been sent/
    })
    await front.request('worker', 1, { type: 'count' })
    assert.equal(runs, 2, 'a truncated request must not run')
  })
})
