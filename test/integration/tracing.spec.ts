import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import {
  type Context,
  type ContextManager,
  context,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace
} from '@opentelemetry/api'
import { SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { createNode } from '../../src/index.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { meshOf } from '../kit/mesh.ts'
import { needs } from '../kit/programs.ts'
import { Spans } from '../kit/spans.ts'

describe('tracing', () => {
  it('keeps a message and its successors in one trace across two nodes [fast]', async () => {
    const exporter = new Spans()
    const observability = { tracing: { sample: 1, exporter } }
    const mesh = await meshOf({ observability }, { observability })
    const [shop, stock] = mesh.nodes
    const desk = await shop!.agent('desk')
    const news = desk.subscribe('sold')
    await news.ready
    const clerk = await shop!.agent('clerk')
    clerk.receive(async ({ data }) => {
      await clerk.request('store', data, { type: 'take' })
      await clerk.publish('sold', data, { waitFor: { subscribers: 1 } })
    })
    await stock!.agent('store', { handle: { take: () => 'taken' } })
    const customer = await stock!.agent('customer')
    const { id } = await customer.send('clerk', 'a secret', { type: 'order' })
    for await (const message of news) {
      assert.equal(message.data, 'a secret')
      break
    }
    await mesh[Symbol.asyncDispose]()

    assert.deepEqual(exporter.tree(), [
      'send clerk',
      'send clerk > process clerk',
      'send clerk > process clerk > publish sold',
      'send clerk > process clerk > publish sold > process sold',
      'send clerk > process clerk > request store',
      'send clerk > process clerk > request store > process store'
    ])
    assert.equal(new Set(exporter.all.map((span) => span.spanContext().traceId)).size, 1)
    const { kind, attributes, resource, duration } = exporter.named('send clerk')
    assert.equal(kind, SpanKind.PRODUCER)
    assert.equal(resource.attributes['service.instance.id'], String(stock!.peerId))
    assert(duration[0] > 0 || duration[1] > 0)
    assert.deepEqual(attributes, {
      'messaging.system': 'phoenix',
      'messaging.operation.name': 'send',
      'messaging.operation.type': 'send',
      'messaging.destination.name': 'clerk',
      'messaging.message.id': id,
      'cloudevents.event_type': 'order',
      'cloudevents.event_source': `phoenix://${stock!.peerId}/customer`,
      'phoenix.status': 'delivered',
      'phoenix.attempts': 1,
      'phoenix.transport': 'tcp',
      'phoenix.peer': String(shop!.peerId)
    })
    assert.equal(exporter.named('process clerk').attributes['messaging.message.id'], id)
    assert(exporter.all.every(({ status }) => status.code === SpanStatusCode.UNSET))
    assert(!JSON.stringify(exporter.all.map(({ attributes, events }) => [attributes, events])).includes('secret'))
  })

  it("nests a handler's own spans between the received and sent messages", async () => {
    const storage = new AsyncLocalStorage<Context>()
    const manager: ContextManager = {
      active: () => storage.getStore() ?? ROOT_CONTEXT,
      with: (active, run, self, ...given) => storage.run(active, () => run.apply(self, given)),
      bind: (_, target) => target,
      enable: () => manager,
      disable: () => manager
    }
    context.setGlobalContextManager(manager)
    const exporter = new Spans()
    const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] })
    const tracer = provider.getTracer('shop')
    try {
      // The span in which the node is created must not become the parent of later messages.
      const mesh = await tracer.startActiveSpan('start', async (span) => {
        const observability = { tracing: { sample: 0, exporter } }
        const started = await meshOf({ observability }, {}, { observability })
        span.end()
        return started
      })
      const [shop, door] = mesh.nodes
      const clerk = await shop!.agent('clerk', { handle: { log: () => {} } })
      clerk.handle('order', async () => {
        await Promise.resolve()
        await tracer.startActiveSpan('query', async (span) => {
          await clerk.request('clerk', 1, { type: 'log' })
          span.end()
        })
        trace.getActiveSpan()?.setAttribute('shop.items', 3)
      })
      const customer = await door!.agent('customer')
      await customer.request('clerk', 1, { type: 'order' })
      assert.deepEqual(exporter.names, ['start'], 'an unsampled message has no handler spans either')
      await tracer.startActiveSpan('visit', async (span) => {
        await customer.request('clerk', 1, { type: 'order' })
        span.end()
      })
      await mesh[Symbol.asyncDispose]()
      assert.deepEqual(
        exporter.tree(),
        [
          'start',
          'visit',
          // The customer's node does not trace, but propagates the sampling decision.
          '? > process clerk',
          '? > process clerk > query',
          '? > process clerk > query > request clerk',
          '? > process clerk > query > request clerk > process clerk'
        ].sort()
      )
      assert.equal(new Set(exporter.all.slice(1).map((span) => span.spanContext().traceId)).size, 1)
      assert(exporter.all.some(({ attributes }) => attributes['shop.items'] === 3))
    } finally {
      context.disable()
    }
  })

  needs('openssl').it('records sampled traces from outside the mesh', async () => {
    const exporter = new Spans()
    const { node, url, trust } = await http2Node({}, { observability: { tracing: { sample: 0, exporter } } })
    await node.agent('clerk', { handle: { test: () => 1 } })
    const client = new Client(url, trust.ca)
    for (const flags of ['00', '01']) {
      const traceparent = `00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-${flags}`
      assert.equal((await client.post('/agents/clerk/requests', { ...EVENT, traceparent })).status, 200)
    }
    client[Symbol.dispose]()
    await node.stop()
    assert.deepEqual(exporter.tree(), ['? > request clerk', '? > request clerk > process clerk'])
    assert.equal(exporter.named('request clerk').parentSpanContext?.spanId, 'b7ad6b7169203331')
  })

  it('exports by OTLP over HTTP, and stops even if the collector is down', async () => {
    const posted: { url: string | undefined; body: string }[] = []
    const server = createServer(async (request, response) => {
      posted.push({ url: request.url, body: await text(request) })
      response.setHeader('content-type', 'application/json').end('{}')
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    const collector = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    for (const exporter of [collector, 'http://127.0.0.1:1']) {
      const node = await createNode({ name: 'edge', observability: { tracing: { sample: 1, exporter } } })
      const agent = await node.agent('echo', { handle: { say: ({ data }) => data } })
      await agent.request('echo', 1, { type: 'say' })
      await node.stop()
      assert.equal(node.state, 'stopped')
    }
    server.close()
    const [{ url, body } = { url: '', body: '{}' }, ...others] = posted
    assert.deepEqual([url, others.length], ['/v1/traces', 0])
    const [{ resource, scopeSpans }] = JSON.parse(body).resourceSpans
    assert(resource.attributes.some(({ value }: { value: { stringValue: string } }) => value.stringValue === 'edge'))
    assert.deepEqual(scopeSpans[0].spans.map(({ name }: { name: string }) => name).sort(), [
      'process echo',
      'request echo'
    ])
  })
})
