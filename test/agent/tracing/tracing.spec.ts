import assert from 'node:assert/strict'
import { SpanKind, SpanStatusCode } from '@opentelemetry/api'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { isSampled } from '../../../protocols/envelope/message/trace.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Mesh, MeshOptions } from '../../../src/testing/index.ts'
import { withMesh } from '../../agent/fixtures.ts'
import { Spans } from '../../kit/spans.ts'

const SAMPLED = { trace: { traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', tracestate: 'a=1' } }

/** Two tracing nodes, and the spans that they have exported once stopped. */
async function traced(
  sample: number,
  work: (mesh: Mesh) => Promise<void>,
  options: Partial<MeshOptions> = {}
): Promise<Spans> {
  const exporter = new Spans()
  const node = { observability: { tracing: { sample, exporter } } }
  await withMesh({ nodes: [node, node], ...options }, work)
  return exporter
}

describe('a node that traces', () => {
  it('records error codes and attempts, but no error messages', async () => {
    const spans = await traced(1, async (mesh) => {
      const [a, b] = mesh.nodes
      let times = 0
      const worker = await mesh.run(b!.agent('worker'))
      worker.receive(() => {
        if (times++ === 0) throw new MeshError('ERR_STORAGE', 'secret')
      })
      worker.handle('ask', () => {
        throw Object.assign(new Error('secret'), { code: 'E_STOCK' })
      })
      const caller = await mesh.run(a!.agent('caller'))
      await mesh.run(caller.send('worker', 1))
      await assert.rejects(mesh.run(caller.request('worker', 1, { type: 'ask' })), { code: 'E_STOCK' })
    })
    const { events, attributes, status } = spans.named('send worker')
    assert.equal(attributes['phoenix.attempts'], 2)
    assert.equal(status.code, SpanStatusCode.UNSET)
    assert.deepEqual(
      events.map(({ name, attributes }) => [name, attributes?.['error.type']]),
      [['attempt failed', 'ERR_STORAGE']]
    )
    assert.deepEqual(spans.named('request worker').status, { code: SpanStatusCode.ERROR, message: 'E_STOCK' })
    const handled = spans.all.filter(({ name }) => name === 'process worker')
    assert.deepEqual(
      handled.map(({ kind, status, attributes }) => [kind, status.message, attributes['phoenix.attempt']]),
      [
        [SpanKind.CONSUMER, 'ERR_STORAGE', 1],
        [SpanKind.CONSUMER, undefined, 2],
        [SpanKind.CONSUMER, 'E_STOCK', 1]
      ]
    )
    assert(!JSON.stringify(spans.all.map(({ events, status }) => [events, status])).includes('secret'))
  })

  it('ends the span of a hanging handler at its timeout', async () => {
    const spans = await traced(1, async (mesh) => {
      const stuck = () => new Promise(() => {})
      await mesh.run(mesh.nodes[1]!.agent('worker', { receive: stuck, handle: { ask: stuck } }))
      const caller = await mesh.run(mesh.nodes[0]!.agent('caller'))
      const policy = { maxRetries: 0, timeout: 1_000 }
      await assert.rejects(mesh.run(caller.send('worker', 1, policy)))
      await assert.rejects(mesh.run(caller.request('worker', 1, { type: 'ask', timeout: 1_000 })))
      await mesh.advance(6_000)
    })
    const handled = spans.all.filter(({ name }) => name === 'process worker')
    assert.equal(handled.length, 2)
    assert(handled.every(({ status }) => status.code === SpanStatusCode.ERROR))
  })

  it('keeps the sampling decision of the root', async () => {
    const heard: Message[] = []
    const spans = await traced(0, async (mesh) => {
      const [a, b] = mesh.nodes
      const worker = await mesh.run(b!.agent('worker'))
      worker.receive(async (message) => {
        heard.push(message)
        if (message.data === 1) await worker.send('worker', 2, { delivery: 'at-most-once' })
      })
      const caller = await mesh.run(a!.agent('caller'))
      await mesh.run(caller.send('worker', 1))
      await mesh.advance(100)
      assert.deepEqual(
        heard.map(({ trace }) => isSampled(trace!)),
        [false, false]
      )
      await mesh.run(caller.send('worker', 1, SAMPLED))
      await mesh.advance(100)
    })
    assert.deepEqual(
      heard.slice(2).map(({ trace }) => [isSampled(trace!), trace!.tracestate]),
      [
        [true, 'a=1'],
        [true, 'a=1']
      ]
    )
    assert.deepEqual(spans.tree(), [
      '? > send worker',
      '? > send worker > process worker',
      '? > send worker > process worker > send worker',
      '? > send worker > process worker > send worker > process worker'
    ])
    assert(spans.all.every((span) => span.spanContext().traceId === '0af7651916cd43dd8448eb211c80319c'))
  })

  it('traces a reply stream to its end, including the messages it sends', async () => {
    const spans = await traced(1, async (mesh) => {
      const [a, b] = mesh.nodes
      const worker = await mesh.run(b!.agent('worker', { receive: () => {} }))
      worker.handle('count', async function* () {
        yield 1
        await worker.send('worker', 1)
        yield 2
      })
      const caller = await mesh.run(a!.agent('caller'))
      const parts: unknown[] = []
      const read = async () => {
        for await (const { data } of caller.stream('worker', 1, { type: 'count' })) parts.push(data)
      }
      await mesh.run(read())
      assert.deepEqual(parts, [1, 2])
    })
    assert.deepEqual(spans.tree(), [
      'stream worker',
      'stream worker > process worker',
      'stream worker > process worker > send worker',
      'stream worker > process worker > send worker > process worker'
    ])
  })

  it('traces all stages of a pipeline item fed from any node', async () => {
    const spans = await traced(1, async (mesh) => {
      const [a, b] = mesh.nodes
      await mesh.run(b!.agent('worker', { handle: { one: ({ data }) => data, two: ({ data }) => data } }))
      const stages = ['one', 'two'].map((name) => ({ name, agent: 'worker' }))
      const pipeline = await mesh.run(a!.pipeline('p', { stages }))
      await mesh.run(pipeline.send(1))
      await mesh.run(b!.pipelines.get('p').send(1))
    })
    const stage = 'pipeline p > request worker > process worker'
    const fed = 'request phoenix.pipeline.p > process phoenix.pipeline.p'
    const tree = spans.tree()
    assert.equal(tree.filter((path) => path === stage).length, 2)
    assert.equal(tree.filter((path) => path === `${fed} > ${stage}`).length, 2)
  })

  it('is deterministic under a virtual clock', async () => {
    const lives = await Promise.all(
      [1, 2].map(async () => {
        let wire: unknown
        const spans = await traced(
          0.5,
          async (mesh) => {
            await mesh.run(mesh.nodes[1]!.agent('worker', { receive: () => {} }))
            const caller = await mesh.run(mesh.nodes[0]!.agent('caller'))
            for (let i = 0; i < 20; i++) await mesh.run(caller.send('worker', i))
            wire = String(mesh.trace)
          },
          { seed: 7, latency: [1, 20] }
        )
        const record = spans.all.map((span) => [span.name, span.spanContext(), span.startTime, span.endTime])
        return { wire, record }
      })
    )
    assert(lives[0]!.record.length > 4)
    assert.deepEqual(lives[0], lives[1])
  })
})
