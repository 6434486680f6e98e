import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { createNode, type Message } from '../../src/index.ts'
import { gate, withMesh } from './fixtures.ts'

const filled = (length: number, value: number) => new Uint8Array(length).fill(value)
/** The simulated links would compress anything else. */
const noise = (length: number) => new Uint8Array(createHash('shake128', { outputLength: length }).digest())
/** Smaller than a batch, and large enough to be split. */
const SIZES = [20_000, 70_000, 300_000]

describe('a handler that borrows its bytes', () => {
  for (const delivery of ['at-most-once', 'at-least-once'] as const) {
    it(`has them until it returns, and only its own (${delivery})`, async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        const borrowed: Uint8Array[] = []
        const kept: Uint8Array[] = []
        const seen: Uint8Array[] = []
        const { open, passed } = gate()
        const borrow = async ({ data }: Message) => {
          borrowed.push(data as Uint8Array)
          await passed
          seen.push((data as Uint8Array).slice())
        }
        const keep = ({ data }: Message) => void kept.push(data as Uint8Array)
        await mesh.run(mesh.nodes[0]!.agent('sink', { receive: { borrow: [borrow, { borrow: true }], keep } }))
        const agent = await mesh.run(mesh.nodes[1]!.agent('source'))
        const expected = SIZES.map(noise)
        const sends = expected.flatMap((data) =>
          ['borrow', 'keep'].map((type) => agent.send('sink', data, { type, delivery }))
        )
        await mesh.advance(100)
        open()
        await mesh.run(Promise.all(sends))
        await mesh.advance(100)
        assert.deepEqual(seen, expected)
        assert.deepEqual(kept, expected)
        assert.deepEqual(
          borrowed.map(({ length }) => length),
          [0, 0, 0]
        )
      })
    })
  }

  it('may reply with them, stream them and forward them', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const files: { name: string; bytes: Uint8Array; vector: Float32Array }[] = []
      const forwarded: unknown[] = []
      const options = { borrow: true }
      await mesh.run(mesh.nodes[1]!.agent('archive', { receive: ({ data }) => void forwarded.push(data) }))
      const server = await mesh.run(mesh.nodes[0]!.agent('server'))
      const use = ({ data }: Message) => {
        files.push(data as (typeof files)[number])
        void server.send('archive', data)
        return data
      }
      server.handle('echo', use, options)
      server.handle('later', async (message) => use(message), options)
      server.handle(
        'parts',
        async function* (message) {
          yield use(message)
          yield message.data
        },
        options
      )
      const agent = await mesh.run(mesh.nodes[1]!.agent('caller'))
      const file = { name: 'a', bytes: noise(70_000), vector: new Float32Array(1_536).fill(0.5) }
      for (const type of ['echo', 'later'])
        assert.deepEqual((await mesh.run(agent.request('server', file, { type }))).data, file)
      const parts = await mesh.run(Array.fromAsync(agent.stream('server', file, { type: 'parts' })))
      assert.deepEqual(
        parts.map(({ data }) => data),
        [file, file]
      )
      await mesh.advance(100)
      assert.deepEqual(forwarded, [file, file, file])
      for (const { name, bytes, vector } of files) assert.deepEqual([name, bytes.length, vector.length], ['a', 0, 0])
    })
  })

  it('keeps the arrays that it adds, and gets the bytes again after a failure', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const own = filled(10_000, 1)
      const attempts: Uint8Array[] = []
      const receive = ({ data }: Message) => {
        attempts.push((data as { bytes: Uint8Array }).bytes.slice())
        Object.assign(data as object, { own })
        if (attempts.length === 1) throw new Error('first attempt')
      }
      await mesh.run(mesh.nodes[0]!.agent('sink', { receive: [receive, { borrow: true }] }))
      const agent = await mesh.run(mesh.nodes[1]!.agent('source'))
      const bytes = filled(70_000, 2)
      await mesh.run(agent.send('sink', { bytes }))
      assert.deepEqual(attempts, [bytes, bytes])
      assert.deepEqual(own, filled(10_000, 1))
    })
  })

  it('may pass them to requests that it does not await, even if the worker returns those', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const seen: unknown[] = []
      const replies: Promise<unknown>[] = []
      const { open, passed } = gate()
      const work = async ({ data }: Message) => {
        seen.push(data)
        await passed
      }
      const source = await mesh.run(mesh.nodes[1]!.agent('source', { handle: { work: [work, { concurrency: 1 }] } }))
      const relay = await mesh.run(mesh.nodes[0]!.agent('relay'))
      relay.receive(({ data }) => void replies.push(relay.request('source', data, { type: 'work' })), { borrow: true })
      await mesh.advance(100)
      const files = Array.from({ length: 60 }, () => noise(300_000))
      await mesh.run(Promise.all(files.map((file) => source.send('relay', file))))
      await mesh.advance(2_000)
      open()
      await mesh.run(Promise.all(replies))
      assert.deepEqual(seen, files)
    })
  })

  it('gets an error if it sends them after they were freed', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      let kept: unknown
      const sink = await mesh.run(mesh.nodes[0]!.agent('sink'))
      sink.receive(({ data }) => void (kept = data), { borrow: true })
      const source = await mesh.run(mesh.nodes[1]!.agent('source', { receive: () => {} }))
      await mesh.run(source.send('sink', noise(70_000)))
      for (const data of [kept, { kept }]) {
        for (const target of ['source', 'sink'])
          await assert.rejects(async () => mesh.run(sink.send(target, data)), {
            code: 'ERR_UNREPRESENTABLE',
            message: /freed.*slice/
          })
      }
    })
  })

  for (const [name, wrap] of Object.entries({
    'in a Map': (a: Uint8Array, b: Uint8Array) => new Map(Object.entries({ a, b })),
    'beside a Date': (a: Uint8Array, b: Uint8Array) => [a, b, new Date(0)],
    'in a compressed message': (a: Uint8Array, b: Uint8Array) => [a, b, 'a'.repeat(200_000)]
  })) {
    it(`has several arrays freed ${name}`, async () => {
      await withMesh({ nodes: 2 }, async (mesh) => {
        let kept: Uint8Array[] = []
        const keep = ({ data }: Message) => void (kept = [...(data as Uint8Array[]).values()].slice(0, 2))
        await mesh.run(mesh.nodes[0]!.agent('sink', { receive: [keep, { borrow: true }] }))
        const source = await mesh.run(mesh.nodes[1]!.agent('source'))
        await mesh.run(source.send('sink', wrap(noise(40_000), noise(40_001).reverse())))
        assert.deepEqual(
          kept.map(({ length }) => length),
          [0, 0]
        )
      })
    })
  }

  it('is refused unless the option is a boolean', async () => {
    await withMesh({ nodes: 1 }, async (mesh) => {
      const agent = await mesh.run(mesh.nodes[0]!.agent('sink'))
      const options = { borrow: 'yes' as unknown as boolean }
      assert.throws(() => agent.receive(() => {}, options), { code: 'ERR_CONFIG' })
      assert.throws(() => agent.handle('a', () => {}, options), { code: 'ERR_CONFIG' })
    })
  })

  it('receives intact bytes over TCP from a sender that reuses its buffer, as does a handler that keeps them', async () => {
    await using first = await createNode()
    await using second = await createNode({ bootstrap: first.multiaddrs })
    const seen: Uint8Array[] = []
    const kept: Message[] = []
    await first.agent('sink', {
      receive: {
        borrow: [({ data }) => void seen.push((data as Uint8Array).slice()), { borrow: true }],
        keep: (message) => void kept.push(message)
      }
    })
    await second.ready()
    const agent = await second.agent('source')
    const buffer = new Uint8Array(70_000)
    const sizes = Array.from({ length: 40 }, (_, i) => [10, 4_096, 4_097, 33_000, 65_490, 65_536][i % 6]!)
    const trace = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-00` }
    await Promise.all(
      sizes.flatMap((size, i) => {
        const data = buffer.fill(i).subarray(0, size)
        return [agent.send('sink', data, { type: 'borrow' }), agent.send('sink', { data }, { type: 'keep', trace })]
      })
    )
    const byValue = (a: Uint8Array, b: Uint8Array) => a[0]! - b[0]!
    assert.deepEqual(seen.sort(byValue), sizes.map(filled))
    assert.deepEqual(kept.map(({ data }) => (data as { data: Uint8Array }).data).sort(byValue), sizes.map(filled))
    for (const message of kept) assert.ok(message.trace!.traceparent.startsWith(trace.traceparent.slice(0, 36)))
  })
})
