import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'

const PART_MS = 100

async function setUp(host: number) {
  const mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }] })
  /** Yields a part every `PART_MS`, and ends after a further `pause` in ms. */
  async function* source(parts: number, pause = 0) {
    for (let i = 0; i < parts; i++) yield await mesh.sleep(PART_MS).then(() => i)
    await mesh.sleep(pause)
  }
  const count = async (parts: AsyncIterable<unknown>) => (await Array.fromAsync(parts)).length
  await mesh.nodes[host]!.agent('store', {
    handle: {
      upload: ({ data }) => count(data),
      late: [({ data }) => mesh.sleep(3_000).then(() => count(data)), { concurrency: 1 }],
      download: ({ data }) => source(data.parts, data.pause),
      echo: async function* ({ data }) {
        yield* data
      }
    }
  })
  const client = await mesh.nodes[0]!.agent('client')
  await mesh.advance(1_000)
  async function assertTimesOut(call: Promise<unknown>, ms: number) {
    const from = mesh.now
    await assert.rejects(mesh.run(call), { code: 'ERR_TIMEOUT' })
    assert.ok(Math.abs(mesh.now - from - ms) < PART_MS, `timed out after ${mesh.now - from} ms`)
  }
  return { mesh, client, source, count, assertTimesOut, [Symbol.asyncDispose]: () => mesh.stop() }
}

for (const [place, host] of Object.entries({ 'on its own node': 0, 'on another node': 1 })) {
  describe(`the timeout of a streaming call to an agent ${place}`, () => {
    it('starts again with each part of an upload', async () => {
      await using t = await setUp(host)
      assert.equal((await t.client.request('store', t.source(200), { type: 'upload' })).data, 200)
    })

    it('ends an upload 5 s after its last part', async () => {
      await using t = await setUp(host)
      await t.assertTimesOut(t.client.request('store', t.source(60, 60_000), { type: 'upload' }), 11_000)
      await t.assertTimesOut(t.client.request('store', t.source(0, 60_000), { type: 'upload' }), 5_000)
    })

    it('starts again when the handler of a queued upload starts', async () => {
      await using t = await setUp(host)
      const upload = async () => (await t.client.request('store', t.source(3), { type: 'late' })).data
      assert.deepEqual(await t.mesh.run(Promise.all([upload(), upload()])), [3, 3])
    })

    it('has no default for a download or a bidirectional stream', async () => {
      await using t = await setUp(host)
      const download = t.client.stream('store', { parts: 60, pause: 20_000 }, { type: 'download' })
      const echo = t.client.stream('store', t.source(60, 20_000), { type: 'echo' })
      assert.deepEqual(await t.mesh.run(Promise.all([t.count(download), t.count(echo)])), [60, 60])
    })

    it('is a hard limit if the caller passes it', async () => {
      await using t = await setUp(host)
      const timeout = 2_000
      const stream = (type: string, data: unknown) => t.count(t.client.stream('store', data, { type, timeout }))
      await t.assertTimesOut(t.client.request('store', t.source(60), { type: 'upload', timeout }), timeout)
      await t.assertTimesOut(t.client.request('store', t.source(60), { type: 'late', timeout }), timeout)
      await t.assertTimesOut(stream('download', { parts: 60 }), timeout)
      await t.assertTimesOut(stream('echo', t.source(60)), timeout)
    })
  })
}
