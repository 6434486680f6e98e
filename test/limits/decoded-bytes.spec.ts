import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { heapProblem, maxDecodedBytes } from '../../src/base/decode-budget.ts'
import { createNode, type Node, type NodeOptions } from '../../src/index.ts'
import { connectControl } from '../../src/system/control/client.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { http2Node } from '../kit/http2-node.ts'
import { meshOf } from '../kit/mesh.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const TOO_LARGE = { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ }
const LOW: NodeOptions = { limits: { decodedBytes: '1MiB' } }
const PATIENT = { timeout: 60_000 }
/** About 2 MB once decoded. */
const WIDE = Array.from({ length: 30_000 }, () => ({}))

const serve = (node: Node, name: string): Promise<unknown> =>
  node.agent(name, { handle: { '*': ({ data }) => data.length }, receive: () => {} })

describe('limits.decodedBytes', function () {
  this.timeout(120_000)

  for (const format of ['json', 'messagepack', 'protobuf', 'erlang-term'] as const) {
    it(`applies to each node of a process by itself: ${format}`, async () => {
      const common = { formats: [format] }
      await using mesh = await meshOf(common, { ...common, ...LOW })
      const [high, low] = mesh.nodes
      await Promise.all([serve(high, 'high'), serve(low, 'low')])
      const [fromHigh, fromLow] = await Promise.all([high.agent('a'), low.agent('b')])
      await assert.rejects(fromHigh.request('low', WIDE, PATIENT), TOO_LARGE)
      await assert.rejects(fromHigh.request('low', WIDE, { ...PATIENT, sign: true, encrypt: true }), TOO_LARGE)
      assert.equal((await fromLow.request('high', WIDE, PATIENT)).data, WIDE.length)
    })
  }

  it('refuses a value that the heap cannot bear, and names a heap that can', async () => {
    const MIB = 2 ** 20
    const advice = /limits\.decodedBytes is \d+ MiB.*--max-old-space-size=(\d+)/
    await assert.rejects(createNode({ limits: { decodedBytes: maxDecodedBytes() + 1 } }), {
      code: 'ERR_CONFIG',
      message: advice
    })
    assert.equal(heapProblem(128 * MIB, (512 + 192) * MIB), undefined)
    for (const limit of [128 * MIB + 1, 320 * MIB, 4_001 * MIB]) {
      const needed = Number(advice.exec(heapProblem(limit, (512 + 192) * MIB)!)![1])
      assert.equal(heapProblem(limit, needed * MIB), undefined)
    }
    await using folder = await temporaryFolder()
    const { code, stdout } = await within(['doctor', '--data', folder.path], {
      PHOENIX_LIMITS_DECODED_BYTES: '1000GiB'
    })
    assert.equal(code, 1)
    assert.match(stdout, advice)
  })

  it('applies to the data of every command, and fails only that call on the control socket', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode({ ...LOW, dataDir: folder.path })
    await serve(node, 'low')
    const file = join(folder.path, 'wide.json')
    await writeFile(file, JSON.stringify(WIDE))
    for (const command of [
      'send low',
      'request low',
      'gather low',
      'explain low',
      'publish news',
      'gossip spread news',
      'gossip map map key'
    ]) {
      const { code, stderr } = await within([...command.split(' '), `@${file}`, '--data', folder.path])
      assert.match(stderr, /limits\.decodedBytes.*--max-old-space-size/, command)
      assert.equal(code, 1)
    }
    await using client = (await connectControl(folder.path))!
    const request = (data: unknown) =>
      client.call('request', { agent: 'low', data, options: { type: 'count', ...PATIENT } })
    for (const data of [WIDE, [1n, ...WIDE]]) await assert.rejects(request(data), TOO_LARGE)
    assert.partialDeepStrictEqual(await request(WIDE.slice(0, 10_000)), { data: 10_000 })
    const lines = client.stream('mcpServe', { expose: ['low'] })
    const line = JSON.stringify({
      jsonrpc: '2.0',
      id: 1,
      method: 'tools/call',
      params: { name: 'low', arguments: { WIDE } }
    })
    await client.call('mcpInput', { id: (await lines.next()).value, line })
    assert.match(String((await lines.next()).value), TOO_LARGE.message)
  })

  it('reports each 413 once, and no protocol error if the client then stops its upload', async () => {
    const transports = { http2: { listen: '127.0.0.1:0' } }
    await using node = await createNode({
      ...LOW,
      transports,
      mcp: { expose: ['low'] },
      a2a: { expose: ['low'] },
      logger: false
    })
    await serve(node, 'low')
    const refusals: string[] = []
    void (async () => {
      for await (const event of node.events()) if (event.kind === 'refused') refusals.push(JSON.stringify(event))
    })()
    const url = node.endpoints[0]!
    const { host, hostname, port } = new URL(url)
    const socket = createConnection(Number(port), hostname)
    socket.write(`POST /topics/news HTTP/1.1\r\nhost: ${host}\r\ncontent-length: 20000000\r\n\r\n[`)
    assert.match(String(await once(socket, 'data')), /^HTTP\/1.1 413/)
    await once(socket.end(), 'close')
    assert.equal(node.counters().outsidersRefused, 1)
    for (const path of ['/agents/low/requests?type=count', '/a2a/low', '/mcp']) {
      const before = refusals.length
      const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream;q=0' }
      const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify(WIDE) })
      assert.equal(response.status, 413)
      assert.match(await response.text(), /limits\.decodedBytes.*--max-old-space-size/)
      await until('the event', () => refusals.slice(before).some((event) => TOO_LARGE.message.test(event)))
    }
    assert.equal(node.counters().outsidersRefused, 4)
    assert.match(refusals[0]!, /ERR_MESSAGE_TOO_LARGE.*The body exceeds/)
  })

  it("refuses a pipeline's item and result, and processes the next item", async () => {
    await using mesh = await meshOf({}, LOW)
    const [high, low] = mesh.nodes
    await serve(low, 'low')
    await high.agent('high', { handle: { '*': ({ data }) => WIDE.slice(0, data) } })
    const cases = [
      [high, 'low', WIDE, [1], 1],
      [low, 'high', WIDE.length, 0, []]
    ] as const
    for (const [node, agent, refused, accepted, result] of cases) {
      await using pipeline = await node.pipeline(agent, { stages: [{ name: 'only', agent, ...PATIENT }] })
      await assert.rejects(Array.fromAsync(pipeline.process([refused])), (error: Error) =>
        TOO_LARGE.message.test(String(error.cause))
      )
      assert.deepEqual(await Array.fromAsync(pipeline.process([accepted])), [result])
    }
  })

  needs('openssl').it('refuses the reply of an HTTP peer', async () => {
    const { node: far, url, trust } = await http2Node()
    await using _far = far
    await far.agent('far', { handle: { '*': ({ data }) => WIDE.slice(0, data) } })
    await using node = await createNode({ ...LOW, transports: { http2: { peers: { [url]: { ca: trust.ca } } } } })
    const asker = await node.agent('asker')
    const target = { name: 'far', peer: url }
    await assert.rejects(asker.request(target, WIDE.length, PATIENT), TOO_LARGE)
    assert.deepEqual((await asker.request(target, 1, PATIENT)).data, [{}])
  })

  it('refuses an encrypted publication', async () => {
    await using mesh = await meshOf({}, LOW)
    const [publisher, reader] = await Promise.all(mesh.nodes.map((node, i) => node.agent(`agent-${i}`)))
    await using subscription = reader!.subscribe('news')
    await subscription.ready
    const refusals = mesh.nodes[1].events()
    const next = subscription[Symbol.asyncIterator]().next()
    for (const data of [WIDE, 1]) await publisher!.publish('news', data, { encrypt: true })
    assert.equal((await next).value.data, 1)
    for await (const event of refusals)
      if (event.kind === 'refused' && 'reason' in event && event.reason === 'too-large') break
  })

  it('refuses a command before it is proposed, and never one that is committed', async () => {
    await using mesh = await meshOf({}, LOW)
    const [high, low] = mesh.nodes
    const open = (name: string, voters: Node[], learners: Node[] = []) => {
      const options = { voters: voters.map(({ peerId }) => peerId), learners: learners.map(({ peerId }) => peerId) }
      return Promise.all([high.consensus(name, options), low.consensus(name, options)])
    }
    const [client] = await open('strict', [low])
    await assert.rejects(client.propose('key', WIDE, PATIENT), TOO_LARGE)
    await client.propose('key', 1, PATIENT)
    assert.equal(await client.read('key', PATIENT), 1)
    const [leader, learner] = await open('lenient', [high], [low])
    await leader.propose('key', WIDE, PATIENT)
    assert.deepEqual(await learner.read('key', PATIENT), WIDE)
  })

  it('does not apply to stored data after a restart with a lower limit', async () => {
    await using folder = await temporaryFolder()
    const durable = { delivery: 'at-least-once', durable: true } as const
    {
      await using node = await createNode({ dataDir: folder.path })
      const agent = await node.agent('keeper', { receive: { bad: (_, ctx) => ctx.term('no') } })
      agent.receive('save', ({ data }, ctx) => ctx.commit([{ type: 'put', key: 'key', value: data }]), {
        delivery: 'exactly-once'
      })
      await agent.send('keeper', WIDE, { type: 'save', delivery: 'exactly-once' })
      await agent.publish('history', WIDE, durable)
      await agent.send('later', WIDE, durable)
      await agent.send('keeper', WIDE, { ...durable, type: 'bad' })
      await until('the dead letter', async () => (await Array.fromAsync(node.deadLetters.list())).length > 0)
    }
    await using node = await createNode({ dataDir: folder.path, ...LOW })
    const agent = await node.agent('keeper')
    const delivered = Promise.withResolvers<unknown>()
    await node.agent('later', { receive: ({ data }) => delivered.resolve(data) })
    await using history = agent.subscribe('history', { delivery: 'at-least-once', from: 'start' })
    const [letter] = await Array.fromAsync(node.deadLetters.list())
    const retained = (await history[Symbol.asyncIterator]().next()).value
    for (const data of [await agent.state.get('key'), await delivered.promise, letter!.message.data, retained.data])
      assert.deepEqual(data, WIDE)
  })

  it('is reported to the sender of a request and of a durable message [slow]', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode(LOW)
    await serve(node, 'low')
    await using peer = await createNode({ bootstrap: node.multiaddrs, dataDir: folder.path })
    await peer.ready({ peers: 1, ...PATIENT })
    const sender = await peer.agent('sender')
    await assert.rejects(sender.request('low', WIDE, PATIENT), TOO_LARGE)
    await sender.send('low', WIDE, { delivery: 'at-least-once', durable: true })
    await until('the dead letter', async () => (await Array.fromAsync(peer.deadLetters.list())).length > 0)
    assert.match((await Array.fromAsync(peer.deadLetters.list()))[0]!.reason, TOO_LARGE.message)
    assert.equal((await sender.request('low', [1], PATIENT)).data, 1)
  })
})
