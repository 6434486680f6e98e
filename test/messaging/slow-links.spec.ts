import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../src/testing/index.ts'
import { settlementOf } from '../agent/fixtures.ts'

const KBIT = 125
const MBIT = 1_000 * KBIT
const LARGEST = 2 ** 24 - 64
const DATA = randomBytes(LARGEST)
const blob = (bytes) => DATA.subarray(0, bytes)
const times = (count, make) => Promise.all(Array.from({ length: count }, make))

/** A client and a server with default options. `runs` counts the handlers' starts, except those of `ping` and `tokens`. */
async function pair(bandwidth, roundTrip = 40, nodes = 2) {
  const mesh = await createMesh({ nodes: Array(nodes).fill({ logger: false }), latency: [0, 0], disks: true })
  const self = { mesh, runs: 0, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() }
  const counted = (handler) => (message) => {
    self.runs++
    return handler(message.data)
  }
  self.server = await mesh.nodes[1].agent('server', {
    receive: { put: counted(() => {}) },
    handle: {
      put: counted((data) => data.length),
      get: counted(blob),
      echo: counted((data) => data),
      upload: counted(async (parts) => (await Array.fromAsync(parts)).length),
      download: counted(async function* (bytes) {
        for (let left = bytes; left > 0; left -= 16_000) yield blob(Math.min(left, 16_000))
      }),
      hang: () => new Promise(() => {}),
      ping: () => 'pong',
      async *tokens({ data }) {
        for (let i = 0; i < data; i++) yield await mesh.sleep(100).then(() => ({ at: mesh.now, text: blob(500) }))
      }
    }
  })
  self.client = await mesh.nodes[0].agent('client')
  mesh.setLink(0, { bandwidth, latency: [roundTrip / 2, roundTrip / 2] })
  await mesh.advance(15_000)
  self.ask = (type, data, options) => self.client.request('server', data, { type, ...options })
  self.send = (data, options) => self.client.send('server', data, { type: 'put', ...options })
  /** Resolves with the ms that the work took. */
  self.timed = async (work) => {
    const began = mesh.now
    const ended = settlementOf(work.then(() => mesh.now))
    while (ended.status === 'pending' && mesh.now - began < 3_600_000) await mesh.advance(1_000)
    if (ended.status === 'rejected') await work
    assert.equal(ended.status, 'fulfilled')
    return ended.value - began
  }
  return self
}

const CALLS = {
  'a message': ({ send }, bytes) => send(blob(bytes)),
  'an at-most-once message': async (self, bytes) => {
    await self.send(blob(bytes), { delivery: 'at-most-once' })
    while (self.runs === 0) await self.mesh.sleep(100)
  },
  'a keyed message of high priority': ({ send }, bytes) => send(blob(bytes), { key: 'k', priority: 'high' }),
  'a signed and encrypted message': ({ send }, bytes) => send(blob(bytes), { sign: true, encrypt: true }),
  'a request': ({ ask }, bytes) => ask('put', blob(bytes)),
  'a reply': ({ ask }, bytes) => ask('get', bytes),
  'an encrypted reply': ({ ask }, bytes) => ask('get', bytes, { encrypt: true }),
  'a streamed request': ({ ask }, bytes) => ask('upload', ReadableStream.from([blob(bytes / 2), blob(bytes / 2)])),
  'a stream of replies': ({ client }, bytes) => Array.fromAsync(client.stream('server', bytes, { type: 'download' })),
  'a pipeline item': async ({ mesh }, bytes) => {
    const pipeline = await mesh.nodes[0].pipeline('line', { stages: [{ name: 'put', agent: 'server' }] })
    await Array.fromAsync(pipeline.process([blob(bytes)]))
  }
}

describe('a slow link', () => {
  for (const [bandwidth, roundTrip, bytes] of [[256 * KBIT, 600, 1_500_000]]) {
    for (const [name, call] of Object.entries(CALLS)) {
      it(`carries ${name} once, at ${bandwidth / KBIT} kbit/s and ${roundTrip} ms`, async () => {
        await using self = await pair(bandwidth, roundTrip)
        const took = await self.timed(call(self, bytes))
        await self.mesh.advance(10_000)
        assert.equal(self.runs, 1)
        assert.ok(took < (1.2 * 1_000 * bytes) / bandwidth, `took ${took} ms`)
      })
    }
  }

  it('carries a request and a reply of the largest size', async () => {
    await using self = await pair(2 * MBIT)
    const echoed = self.ask('echo', DATA)
    await self.timed(echoed)
    assert.ok(DATA.equals((await echoed).data))
    assert.equal(self.runs, 1)
  })

  it('ends a stream behind a part that is larger than the send queue', async () => {
    await using self = await pair(50 * MBIT)
    const parts = Array.fromAsync(self.client.stream('server', LARGEST, { type: 'get' }))
    await self.timed(parts)
    assert.equal((await parts)[0].data.length, LARGEST)
  })

  for (const [name, count, call] of [
    ['messages', 12, ({ send }) => send(blob(2e6))],
    ['requests', 12, ({ ask }) => ask('put', blob(2e6))],
    ['replies', 12, ({ ask }) => ask('get', 2e6)],
    ['small requests', 1_500, ({ ask }) => ask('put', blob(7_000))],
    ['small replies', 1_500, ({ ask }) => ask('get', 7_000)]
  ]) {
    it(`carries more ${name} at once than its queues hold`, async () => {
      await using self = await pair(5 * MBIT)
      await self.timed(times(count, () => call(self)))
      assert.equal(self.runs, count)
    })
  }

  it('slows an at-most-once sender instead of refusing its messages', async () => {
    await using self = await pair(10 * MBIT, 600)
    const sendAll = async () => {
      for (let i = 0; i < 4; i++) await self.send(blob(6e6), { delivery: 'at-most-once' })
    }
    await self.timed(sendAll())
    await self.mesh.advance(10_000)
    assert.equal(self.runs, 4)
  })

  for (const [name, load] of Object.entries({
    'large replies': ({ ask }) => times(3, () => ask('get', 9e6)),
    'many medium replies': ({ ask }) => times(100, () => ask('get', 50_000)),
    'many medium requests': ({ ask }) => times(100, () => ask('put', blob(50_000))),
    'a reply with a short timeout': ({ ask }) => assert.rejects(ask('get', 5e6, { timeout: 3_000 })),
    'a stream': (self) => CALLS['a stream of replies'](self, 5e6),
    'an upload': ({ ask }) => ask('put', blob(5e6))
  })) {
    it(`keeps small requests and tokens prompt beside ${name}`, async () => {
      await using self = await pair(2 * MBIT)
      const { mesh, client, ask } = self
      const delays = []
      const pings = times(30, async (_, i) => {
        await mesh.sleep(500 * (i + 2))
        const began = mesh.now
        await ask('ping')
        delays.push(mesh.now - began)
      })
      const tokens = mesh.sleep(1_000).then(async () => {
        for await (const { data } of client.stream('server', 180, { type: 'tokens' })) delays.push(mesh.now - data.at)
      })
      await self.timed(Promise.all([load(self), pings, tokens]))
      assert.ok(Math.max(...delays) < 200, `waited ${Math.max(...delays)} ms`)
    })
  }

  it('lets a small request pass medium ones that were sent in the same moment', async () => {
    await using self = await pair(2 * MBIT)
    await self.timed(Promise.all([self.ask('ping'), self.ask('put', blob(1))]))
    const uploads = times(30, () => self.ask('put', blob(50_000)))
    const took = await self.timed(self.ask('ping'))
    assert.ok(took < 500, `took ${took} ms`)
    await self.timed(uploads)
  })

  it('does not prolong the wait for a hung handler by a transfer beside it', async () => {
    await using self = await pair(2 * MBIT)
    settlementOf(self.ask('get', 5e6))
    const took = await self.timed(assert.rejects(self.ask('hang'), { code: 'ERR_TIMEOUT' }))
    assert.ok(took < 5_500, `took ${took} ms`)
  })

  it('starts the default timeout when the last byte has arrived', async () => {
    await using self = await pair(2 * MBIT)
    const took = await self.timed(assert.rejects(self.ask('hang', blob(2e6)), { code: 'ERR_TIMEOUT' }))
    assert.ok(took > 12_500 && took < 14_000, `took ${took} ms`)
  })

  for (const [name, detail, call] of [
    ['a message', 'sentBytes', ({ send }, options) => send(blob(2e6), options)],
    ['a request', 'sentBytes', ({ ask }, options) => ask('put', blob(2e6), options)],
    ['a reply', 'receivedBytes', ({ ask }, options) => ask('get', 2e6, options)]
  ]) {
    it(`keeps the caller's timeout for ${name}, and says how far the data had come`, async () => {
      await using self = await pair(2 * MBIT)
      const failure = call(self, { timeout: 4_000 }).then(assert.fail, (error) => error)
      assert.ok((await self.timed(failure)) <= 4_010)
      const { code, message, details } = await failure
      assert.equal(code, 'ERR_TIMEOUT')
      assert.ok(details[detail] > 800_000 && details[detail] < 1e6, message)
      assert.ok(message.includes(`${details[detail]}`))
    })
  }

  it("keeps replies that wait in a handler's only slot, and still serves another node", async () => {
    await using self = await pair(10 * MBIT, 40, 3)
    self.server.handle('file', ({ data }) => blob(data), { concurrency: 1 })
    const near = await self.mesh.nodes[2].agent('near')
    const slow = times(6, (_, i) => self.mesh.sleep(i * 700).then(() => self.ask('file', 9e6)))
    const prompt = self.mesh.sleep(4_000).then(() => near.request('server', 1, { type: 'file', timeout: 2_000 }))
    await self.timed(Promise.all([slow, prompt]))
  })

  it('keeps a slot of a busy pool for an item that is still travelling', async () => {
    await using self = await pair(2 * MBIT, 40, 3)
    for (const node of self.mesh.nodes.slice(1))
      (await node.agent('pool')).receive('job', () => self.mesh.sleep(10_000), { concurrency: 1 })
    const near = await self.mesh.nodes[1].agent('near')
    settlementOf(times(100, () => near.send('pool', null, { type: 'job' })))
    await self.mesh.advance(15_000)
    const took = await self.timed(times(2, () => self.client.send('pool', blob(1e6), { type: 'job' })))
    assert.ok(took < 60_000, `took ${took} ms`)
  })

  it('is free at once when its uploads and downloads are cancelled', async () => {
    await using self = await pair(256 * KBIT)
    const options = { timeout: 2_000 }
    await self.timed(Promise.allSettled([self.ask('put', blob(2e6), options), self.ask('get', 2e6, options)]))
    assert.ok((await self.timed(self.ask('echo', blob(100_000)))) < 8_000)
    assert.equal(self.runs, 2)
  })

  it('does not start a request that was cancelled while it was queued', async () => {
    await using self = await pair(2 * MBIT)
    const put = (options) => self.ask('put', blob(1e6), options)
    await self.timed(Promise.all([put(), assert.rejects(put({ timeout: 2_000 })), put()]))
    assert.equal(self.runs, 2)
  })

  it('continues an idempotent download after a router restart', async () => {
    await using self = await pair(256 * KBIT)
    void self.mesh.sleep(7_000).then(() => self.mesh.forgetConnections(0))
    await self.timed(self.ask('get', 500_000, { idempotent: true }))
    assert.equal(self.runs, 1)
  })

  it('lets a stopping node finish a reply', async () => {
    await using self = await pair(2 * MBIT)
    const stopped = self.mesh.sleep(1_000).then(() => self.mesh.nodes[1].stop())
    await self.timed(Promise.all([self.ask('get', 3e6), stopped]))
  })
})
