import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { createNode } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'
import { until } from '../../kit/until.ts'

const type = 'upload'

/** Each kind of source yields two parts and then stays quiet. */
const QUIET_SOURCES = {
  'Node.js stream': () => {
    const source = new Readable({ objectMode: true, read() {} })
    source.push(1)
    source.push(2)
    return { source, isClosed: () => source.destroyed }
  },
  'web stream': () => {
    let isClosed = false
    const source = new ReadableStream({
      start(controller) {
        controller.enqueue(1)
        controller.enqueue(2)
      },
      cancel: () => void (isClosed = true)
    })
    return { source, isClosed: () => isClosed }
  },
  iterator: () => {
    let isClosed = false
    let count = 0
    const end = Promise.withResolvers()
    const iterator = {
      next: async () => (count < 2 ? { done: false, value: ++count } : end.promise),
      return: async () => {
        isClosed = true
        end.resolve({ done: true })
        return end.promise
      }
    }
    return { source: { [Symbol.asyncIterator]: () => iterator }, isClosed: () => isClosed }
  }
}

async function setUp(host: number) {
  const mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }] })
  const loops: string[] = []
  const store = await mesh.nodes[host]!.agent('store')
  store.handle(type, async ({ data }) => {
    const parts = await Array.fromAsync(data).catch((error) => {
      loops.push(error.code)
      throw error
    })
    loops.push('complete')
    return parts
  })
  store.handle('ignore', () => 'ignored')
  store.handle('refuse', () => Promise.reject(new Error('Over quota.')))
  const client = await mesh.nodes[0]!.agent('client')
  return { mesh, store, client, loops, [Symbol.asyncDispose]: () => mesh.stop() }
}

const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'done',
    ({ code }) => code
  )

for (const [place, host] of Object.entries({ 'on its own node': 0, 'on another node': 1 })) {
  describe(`a streamed request to an agent ${place}`, () => {
    for (const [kind, open] of Object.entries(QUIET_SOURCES)) {
      it(`throws in the handler's loop when the call ends before its ${kind}`, async () => {
        await using t = await setUp(host)
        const abort = new AbortController()
        const sources = [open(), open(), open()]
        const reader = t.client.stream('store', sources[2].source, { type })[Symbol.asyncIterator]()
        const calls = [
          codeOf(t.client.request('store', sources[0].source, { type, signal: abort.signal })),
          codeOf(t.client.request('store', sources[1].source, { type, timeout: 2_000 })),
          codeOf(reader.next())
        ]
        await t.mesh.advance(500)
        abort.abort()
        await reader.return()
        assert.deepEqual(await t.mesh.run(Promise.all(calls)), ['ERR_ABORTED', 'ERR_TIMEOUT', 'done'])
        await t.mesh.advance(500)
        assert.equal(t.loops.length, 3)
        for (const outcome of t.loops) assert.match(outcome, /^ERR_(ABORTED|TIMEOUT)$/)
        assert.ok(sources.every(({ isClosed }) => isClosed()))
      })

      it(`closes its ${kind} however it ends`, async () => {
        await using t = await setUp(host)
        const closed = await t.mesh.nodes[0]!.agent('closed')
        await closed.close()
        const calls = {
          ERR_NO_RESPONDERS: ['nobody', { type }],
          ERR_NO_HANDLER: ['store', { type: 'unknown' }],
          ERR_ABORTED: ['store', { type, signal: AbortSignal.abort() }],
          ERR_CONFIG: ['store', { type, timeout: 'soon' }],
          ERR_HANDLER: ['store', { type: 'refuse' }],
          ERR_STOPPED: ['store', { type }, closed],
          done: ['store', { type: 'ignore' }]
        }
        for (const [expected, [target, options, agent = t.client]] of Object.entries(calls)) {
          const request = (source) => agent.request(target, source, options)
          const stream = async (source) => Array.fromAsync(agent.stream(target, source, options))
          for (const call of [request, stream]) {
            const { source, isClosed } = open()
            assert.equal(await t.mesh.run(codeOf(call(source))), expected)
            await t.mesh.advance(100)
            assert.ok(isClosed(), `${call.name}() after ${expected}`)
          }
        }
        const { source, isClosed } = open()
        await t.client.stream('store', source, { type })[Symbol.asyncIterator]().return()
        await t.mesh.advance(100)
        assert.ok(isClosed(), 'a stream that is left before its first part')
      })

      it(`closes a handler's ${kind} that its caller does not read to the end`, async () => {
        await using t = await setUp(host)
        const sources = []
        t.store.handle('download', () => sources[sources.push(open()) - 1].source)
        assert.equal(await codeOf(t.client.request('store', null, { type: 'download' })), 'ERR_UNSUPPORTED')
        for await (const { data } of t.client.stream('store', null, { type: 'download' })) if (data === 2) break
        await t.mesh.advance(500)
        assert.deepEqual(
          sources.map(({ isClosed }) => isClosed()),
          [true, true]
        )
      })
    }

    it('refuses a source that another call has taken, and leaves that call alone', async () => {
      await using t = await setUp(host)
      const source = ReadableStream.from([1, 2, 3])
      const first = t.client.request('store', source, { type })
      await assert.rejects(t.client.request('store', source, { type }), { code: 'ERR_CONFIG', message: /only once/ })
      assert.deepEqual((await first).data, [1, 2, 3])
      await assert.rejects(t.client.request('store', source, { type }), { code: 'ERR_CONFIG' })
      assert.deepEqual(t.loops, ['complete'])
    })

    it('refuses a source where only a value can stand', async () => {
      await using t = await setUp(host)
      t.store.receive(() => {})
      async function* generator() {}
      for (const open of [generator, () => Readable.from([1]), () => ReadableStream.from([1])]) {
        const calls = [
          async () => t.client.send('store', open()),
          async () => t.client.publish('files', open()),
          async () => t.client.request('store', { file: open() }, { type: 'ignore' }),
          async () => Array.fromAsync(t.client.gather('store', open(), { type }))
        ]
        for (const call of calls) assert.equal(await t.mesh.run(codeOf(call())), 'ERR_UNREPRESENTABLE', String(call))
      }
    })
  })
}

describe('a streamed request on a real node', () => {
  it('rejects with the error of a file that cannot be opened', async () => {
    await using node = await createNode({ logger: false })
    await node.agent('store', { handle: { [type]: ({ data }) => Array.fromAsync(data) } })
    const client = await node.agent('client')
    const file = createReadStream(new URL('missing.bin', import.meta.url))
    const parts = client.stream('store', file, { type })
    await until('the file to fail', () => file.closed)
    await assert.rejects(Array.fromAsync(parts), { code: 'ENOENT' })
  })

  it('lets a web server answer the upload that it could not pass on', async () => {
    await using node = await createNode({ logger: false })
    const client = await node.agent('client')
    await using server = createServer(async (request, response) => {
      response.end(await codeOf(client.request('nobody', request, { type })))
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    assert.equal(await (await fetch(url, { method: 'POST', body: 'report' })).text(), 'ERR_NO_RESPONDERS')
    server.closeAllConnections()
  })
})
