import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Server } from 'node:http'
import { type AddressInfo, createConnection } from 'node:net'
import { join } from 'node:path'
import { writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import { type Agent, createNode, type MeshError, type Node } from '../../src/index.ts'
import { controlPath } from '../../src/system/control/path.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { HostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'
import { startWideServer } from './wide-servers.ts'

const TOO_LARGE = { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ }
const PATIENT = { timeout: 60_000 }

const list = (item: string, count: number): string => `[${`${item},`.repeat(count - 1)}${item}]`
const keyed = (count: number, value = '1'): string => `{${Array.from({ length: count }, (_, i) => `"k${i}":${value}`)}}`
const objects = (count: number): object[] => new Array(count).fill({})

describe('a node with a heap of 512 MiB [slow]', function () {
  this.timeout(180_000)
  const scope = new AsyncDisposableStack()
  const WIDE = list('{}', 5_000_000)
  const INVALID = `{"items":${list('1', 2_000_000)}}`
  let host: HostProcess<typeof import('./small-heap-script.ts')>
  let server: Server
  let url: string
  let hostDir: string
  let peer: Node
  let sender: Agent

  before(async () => {
    server = scope.use(await startWideServer())
    const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const stdio = { command: process.execPath, args: [join(import.meta.dirname, 'wide-servers.ts')] }
    // Decoding blocks the event loop, which a starved machine must not take for a failure.
    const limits = { failureTimeout: 120_000, deliveryTimeout: 120_000, requestTimeout: 120_000 }
    hostDir = scope.use(await temporaryFolder()).path
    const options = {
      dataDir: hostDir,
      limits,
      transports: { http2: { listen: '127.0.0.1:0' } },
      mcp: {
        expose: ['sink', 'orders'],
        servers: { stdio, json: { url: `${origin}/json` }, events: { url: `${origin}/events` } }
      },
      a2a: { expose: ['sink', 'orders'], agents: { partner: `${origin}/a2a` } }
    }
    const script = new URL('./small-heap-script.ts', import.meta.url)
    host = scope.use(new HostProcess(script, options, undefined, undefined, 512))
    await host.up()
    url = await host.call('serve')
    const { path: dataDir } = scope.use(await temporaryFolder())
    peer = scope.use(await createNode({ bootstrap: host.addresses, dataDir, limits, logger: false }))
    sender = await peer.agent('sender', { handle: { wide: () => objects(5_000_000) } })
    await peer.ready({ peers: 1, ...PATIENT })
  })

  after(() => scope.disposeAsync())

  async function post(path: string, body: string | Buffer<ArrayBuffer>, headers = {}): Promise<[number, string]> {
    const accept = 'application/json, text/event-stream;q=0'
    // A kept connection could time out while this process is busy.
    const all = {
      connection: 'close',
      'content-type': 'application/json',
      ...(path === '/mcp' && { accept }),
      ...headers
    }
    const response = await fetch(url + path, { method: 'POST', headers: all, body })
    return [response.status, await response.text()]
  }

  async function assertRefused(...request: Parameters<typeof post>): Promise<void> {
    const [status, text] = await post(...request)
    assert.match(text.slice(0, 500), /limits\.decodedBytes/, request[0])
    assert.equal(status, 413)
  }

  const callTool = (name: string, input: string): Parameters<typeof post> => [
    '/mcp',
    `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"${name}","arguments":${input}}}`
  ]

  const sendTask = (agent: string, skill: string, data: string): Parameters<typeof post> => {
    const id = crypto.randomUUID()
    const message = `{"messageId":"${id}","role":"ROLE_USER","metadata":{"skill":"${skill}"},"parts":[{"data":${data}}]}`
    const body = `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"message":${message}}}`
    return [`/a2a/${agent}`, body, { 'a2a-version': '1.0' }]
  }

  async function assertReceived(expected: readonly unknown[]): Promise<void> {
    const received: unknown[] = []
    await until('the messages', async () => received.push(...(await host.call('takeReceived'))) >= expected.length)
    assert.deepEqual(received, expected)
  }

  const untilEvent = (kind: string, pattern: RegExp): Promise<void> =>
    until('the event', async () => (await host.call('eventsOf', kind)).some((event) => pattern.test(event)))

  it('refuses JSON of too many objects, lists, keys or levels', async () => {
    const path = '/agents/sink/requests?type=size'
    for (const body of [WIDE, list('[]', 5_000_000), keyed(1_200_000), list('{"999":0}', 100_000)])
      await assertRefused(path, body)
    const [status, text] = await post(path, '['.repeat(7_000_000) + ']'.repeat(7_000_000))
    assert.equal(status, 400)
    assert.match(text, /more than \d+ levels/)
  })

  it('refuses it on every HTTP route', async () => {
    const event = `{"specversion":"1.0","id":"1","source":"/test","type":"note","data":${WIDE}}`
    const head = new Uint8Array(8)
    const length = head.subarray(0, writeVarint(head, 0, 14_000_006))
    const part = Buffer.concat([length, Buffer.from('02dd00d59f80', 'hex'), Buffer.alloc(14_000_000, 0x80)])
    await assertRefused('/agents/sink/messages', event, { 'content-type': 'application/cloudevents+json' })
    await assertRefused('/topics/plain', `[${event}]`, { 'content-type': 'application/cloudevents-batch+json' })
    await assertRefused('/topics/plain', WIDE, { 'aeg-event-type': 'SubscriptionValidation' })
    await assertRefused(...callTool('sink_size', `{"input":${WIDE}}`))
    await assertRefused(...sendTask('sink', 'size', WIDE))
    await assertRefused('/agents/sink/streams?type=count', WIDE, { 'content-type': 'application/x-ndjson' })
    await assertRefused('/agents/sink/streams?type=count', part, { 'content-type': 'application/vnd.phoenix.parts' })
  })

  it('refuses it on the control socket', async () => {
    const socket = scope.adopt(createConnection(controlPath(hostDir)), (each) => void each.destroy())
    socket.write(`{"id":1,"call":"request","params":{"agent":"sink","data":${WIDE},"options":{"type":"size"}}}\n`)
    assert.match(String(await once(socket, 'data')), /^\{"id":1,"error".*limits\.decodedBytes/)
  })

  it("refuses a worker's result, and lets the worker send another", async () => {
    const pulled = fetch(`${url}/agents/worker/jobs`, { method: 'POST', headers: { prefer: 'wait=120' } })
    await until('the worker', async () => (await sender.discover({ name: 'worker' })).length > 0)
    const reply = sender.request('worker', 1, PATIENT)
    const job = `/jobs/${((await (await pulled).json()) as { id: string }).id}`
    await assertRefused(`${job}/reply`, WIDE)
    await post(`${job}/reply`, '2')
    assert.equal((await reply).data, 2)
  })

  it('accepts a million numbers, and 10 MiB of records', async () => {
    const numbers = Array.from({ length: 1_000_000 }, (_, i) => i + 0.5)
    const records = Array.from({ length: 200_000 }, (_, id) => ({ id, sku: `article-${id}`, qty: 1, price: 9.5 }))
    for (const data of [numbers, records]) {
      assert.deepEqual(await post('/agents/sink/requests?type=size', JSON.stringify(data)), [200, `${data.length}`])
      assert.equal((await sender.request('sink', data, { type: 'size', ...PATIENT })).data, data.length)
    }
  })

  it('parses a long list that has a large integer and an escaped key', async () => {
    const body = `[{"\\n":12345678901234567891},${list('1', 6_000_000).slice(1)}`
    assert.deepEqual(await post('/agents/sink/requests?type=size', body), [200, '6000001'])
  })

  it('sheds requests while those in flight fill its budget', async () => {
    await host.call('close')
    const body = list('{}', 700_000)
    let shed = 0
    const ask = (): Promise<unknown> =>
      sender.request('sink', objects(700_000), { type: 'hold', ...PATIENT }).catch(({ code }: MeshError) => code)
    const posts = Array.from({ length: 10 }, async () => {
      const [status] = await post('/agents/sink/requests?type=hold', body)
      if (status === 503) shed++
      return status
    })
    await until('every request to be held or shed', async () => shed + (await host.call('held')) === posts.length)
    assert.equal(await ask(), 'ERR_OVERLOADED')
    await host.call('open')
    assert.deepEqual(new Set(await Promise.all(posts)), new Set([200, 503]))
    await until('room in the budget', async () => (await ask()) !== 'ERR_OVERLOADED')
  })

  it('keeps bulky messages encoded while they wait in a mailbox', async () => {
    await host.call('close')
    const data = objects(700_000)
    const sends = Array.from({ length: 12 }, () => sender.send('sink', data, { type: 'slow' }))
    const body = JSON.stringify(data)
    for (const _ of sends) await post('/agents/sink/messages?type=slow&delivery=at-most-once', body)
    await sender.send('sink', 1, { type: 'note' })
    await host.call('open')
    await Promise.all(sends)
    await assertReceived(['number', ...new Array(2 * sends.length).fill(data.length)])
  })

  it('evicts A2A tasks before their values fill the heap', async () => {
    const start = async (): Promise<string> => {
      const [, text] = await post(...sendTask('sink', 'size', list('{}', 1_000_000)))
      assert.match(text.slice(0, 500), /COMPLETED/)
      return /"task":\{"id":"([^"]+)"/.exec(text)![1]!
    }
    const [first] = [await start(), await start(), await start()]
    const response = await fetch(`${url}/a2a/sink/tasks/${first}`, { headers: { 'a2a-version': '1.0' } })
    assert.equal(response.status, 404)
  })

  it('refuses a large A2A message while another is running', async () => {
    await host.call('close')
    const task = (): Parameters<typeof post> => sendTask('sink', 'hold', list('{}', 600_000))
    const running = post(...task())
    await until('the handler', async () => (await host.call('held')) === 1)
    assert.match((await post(...task()))[1].slice(0, 500), /Running tasks.*limits\.decodedBytes/)
    await host.call('open')
    assert.match((await running)[1].slice(0, 500), /COMPLETED/)
  })

  it("refuses a peer's request, stream item and reply", async () => {
    await assert.rejects(sender.request('sink', objects(14_000_000), { type: 'size', ...PATIENT }), TOO_LARGE)
    const parts = (async function* () {
      yield objects(5_000_000)
    })()
    await assert.rejects(Array.fromAsync(sender.stream('sink', parts, { type: 'count', ...PATIENT })), TOO_LARGE)
    await assert.rejects(host.call('ask', 'sender', 'wide'), TOO_LARGE)
    await assert.rejects(host.call('ask', 'sender', 'wide', true), TOO_LARGE)
  })

  it("refuses a peer's message, reports it, and delivers the next one", async () => {
    const data = objects(2_000_000)
    await sender.send('sink', data, { type: 'note', delivery: 'at-most-once' })
    await untilEvent('dropped', /limits\.decodedBytes/)
    for (const ordering of ['none', 'causal'] as const) {
      const refused = sender.send('sink', data, { type: 'note', delivery: 'exactly-once', ordering })
      const next = sender.send('sink', ordering, { type: 'note', delivery: 'exactly-once', ordering })
      await Promise.all([assert.rejects(refused, TOO_LARGE), next])
    }
    await assertReceived(['string', 'string'])
    const { id } = await sender.send('sink', data, { type: 'note', durable: true })
    const letterOf = async () => (await Array.fromAsync(peer.deadLetters.list())).find((letter) => letter.id === id)
    await until('the dead letter', async () => (await letterOf()) !== undefined)
    assert.partialDeepStrictEqual(await letterOf(), { code: TOO_LARGE.code, attempts: 1 })
    const refusals = await host.call('eventsOf', 'refused')
    assert.deepEqual(
      refusals.filter((event) => !/"http2","code":"ERR_MESSAGE_TOO_LARGE"/.test(event)),
      []
    )
  })

  it('reports a publication or rumour that it refuses, and delivers the next one', async () => {
    for (const topic of ['plain', 'reliable', 'queued']) {
      const delivery = topic === 'plain' ? 'at-most-once' : 'at-least-once'
      await sender.publish(topic, objects(2_000_000), { delivery })
      await untilEvent('dropped', new RegExp(`${topic}.*limits.decodedBytes`))
      await sender.publish(topic, 1, { delivery })
      await assertReceived(topic === 'reliable' ? ['too-large', 'number'] : ['number'])
    }
    const hasLetter = async () => (await Array.fromAsync(peer.deadLetters.list({ agent: 'workers' }))).length > 0
    await until('the dead letter', hasLetter)
    await peer.gossip.spread('rumour', new Array(10_000).fill({ 999: 0 }))
    await untilEvent('refused', /too-large/)
    await peer.gossip.spread('rumour', 1)
    await assertReceived(['number'])
  })

  it('fails only the call that an MCP server or an A2A agent answers with too many values', async () => {
    for (const name of ['stdio', 'json', 'events']) {
      await assert.rejects(host.call('ask', name, 'wide'), TOO_LARGE)
      assert.equal(await host.call('ask', name, 'small'), 'object')
    }
    await assert.rejects(host.call('ask', 'partner', 'any'), TOO_LARGE)
  })

  for (const name of ['zod', 'zodChecks', 'zodRecord', 'valibot', 'arktype']) {
    it(`rejects data with millions of issues briefly, and accepts large valid data: ${name}`, async () => {
      const path = `/agents/orders/requests?type=${name}`
      const [status, text] = await post(path, name === 'zodRecord' ? keyed(300_000, '{}') : INVALID)
      assert.match(text, /ERR_VALIDATION/)
      assert.deepEqual([status, text.length < 1_000], [400, true])
      const item = '{"sku":"a","qty":1}'
      const items = name === 'zodChecks' ? list('5', 1_000_000) : list(item, 200_000)
      const valid = name === 'zodRecord' ? keyed(100_000, item) : `{"items":${items}}`
      assert.deepEqual(await post(path, valid), [200, '"valid"'])
    })
  }

  it('rejects such data from MCP, A2A, a peer and a topic', async () => {
    assert.match((await post(...callTool('orders_zod', INVALID)))[1], /ERR_VALIDATION.*\$\.items\[0\]/)
    assert.match((await post(...sendTask('orders', 'zod', INVALID)))[1].slice(0, 1_000), /REJECTED/)
    const data = JSON.parse(INVALID)
    await assert.rejects(sender.request('orders', data, { type: 'zod', ...PATIENT }), { code: 'ERR_VALIDATION' })
    await sender.publish('typed', data)
    await untilEvent('invalid-publication', /items\[0\]/)
  })
})
