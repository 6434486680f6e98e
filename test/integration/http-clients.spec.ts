import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { cp } from 'node:fs/promises'
import { get } from 'node:https'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { CloudEvent, emitterFor, httpTransport, Mode } from 'cloudevents'
import { openApiDocument } from '../../src/gateways/http2/openapi/openapi.ts'
import { matchPath } from '../../src/gateways/http2/routes/table.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { plainNode } from '../kit/plain-http.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

/** Writes raw bytes, and returns what the server sends until it closes the connection. */
async function raw(url: string, request: string): Promise<string> {
  const socket = connect(Number(new URL(url).port), '127.0.0.1')
  socket.write(request)
  return (await socket.toArray()).join('')
}

/** Reads server-sent events until the text matches, then disconnects. */
async function read(url: string, wanted: RegExp, id?: string) {
  const response = await fetch(url, { headers: id === undefined ? {} : { 'last-event-id': id } })
  let text = ''
  for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
    text += chunk
    if (wanted.test(text)) break
  }
  const data = Array.from(text.matchAll(/^data:(.*)\n/gm), ([, json]) => JSON.parse(json!).data)
  return { text, data, id: [...text.matchAll(/^id:(.*)$/gm)].at(-1)?.[1] }
}

const HEAD = 'POST /agents/desk/requests?type=echo HTTP/1.1\r\nhost: localhost\r\n'

describe('ordinary HTTP clients', () => {
  let http: Awaited<ReturnType<typeof plainNode>>
  const received: unknown[] = []
  let running = 0

  before(async () => {
    http = await plainNode()
    await http.node.agent('desk', {
      receive: ({ data }) => void received.push(data),
      handle: {
        echo: ({ data }) => data,
        *count({ data }) {
          yield* ['é', 2]
          if (data === 'fail') throw new Error('out of paper')
        },
        async hang(_, { signal }) {
          running++
          await once(signal, 'abort')
          running--
        }
      }
    })
  })
  after(() => http.node.stop())

  it('get the data of a reply as JSON, over either version [fast]', async () => {
    assert.deepEqual(await http.post('/agents/desk/requests?type=echo', { a: 'é' }), { status: 200, body: { a: 'é' } })
    assert.deepEqual(await http.post('/agents/desk/requests/echo'), { status: 200, body: null })
    using client = new Client(http.url, '')
    const form = { 'content-type': 'application/x-www-form-urlencoded' }
    const exact = '{"id":9007199254740993}'
    assert.equal((await client.post('/agents/desk/requests?type=echo', form, exact)).body, exact)
    const labelled = { 'content-type': `${form['content-type']}; charset=UTF-8` }
    assert.equal((await client.post('/agents/desk/requests?type=echo', labelled, '\n "é"')).body, '"é"')
    const large = 'x'.repeat(2 ** 20)
    assert.equal((await http.post('/agents/desk/requests?type=echo', large)).body, large)
  })

  it('get a descriptive error for an invalid query', async () => {
    for (const [query, detail] of [
      ['', /needs a type/],
      ['tpye=a', /"tpye" is unknown/],
      ['type=a&ttl=x', /"ttl"/],
      ['type=a&id=%E9', /"id" must be percent-encoded UTF-8/],
      ['type=a&priority=x', /priority/]
    ] as const) {
      const { status, body } = await http.post(`/agents/desk/requests?${query}`, 1)
      assert.equal(status, 400)
      assert.match(body.detail, detail)
    }
  })

  it('deliver with the CloudEvents emitter, and pass the webhook handshake', async () => {
    const url = `${http.url}/agents/desk/messages`
    for (const mode of [Mode.BINARY, Mode.STRUCTURED]) {
      await emitterFor(httpTransport(url), { mode })(new CloudEvent({ source: '/till', type: 'sale', data: { mode } }))
    }
    await http.post('/agents/desk/messages', 3, { origin: 'events.example', 'content-encoding': 'identity' })
    assert.deepEqual(received, [{ mode: 'binary' }, { mode: 'structured' }, 3])
    const { headers } = await fetch(url, { method: 'OPTIONS', headers: { 'webhook-request-origin': 'events.example' } })
    assert.equal(headers.get('webhook-allowed-origin'), 'events.example')
  })

  it("pass the handshake of Event Grid's own schema, which reaches no agent", async () => {
    const headers = { 'aeg-event-type': 'SubscriptionValidation' }
    assert.deepEqual(await http.post('/agents/absent/messages', [{ data: { validationCode: 'c' } }], headers), {
      status: 200,
      body: { validationResponse: 'c' }
    })
    assert.equal((await http.post('/topics/a', [], headers)).status, 400)
  })

  needs('openssl').it('speak HTTP/1.1 over TLS with or without ALPN', async () => {
    const { node, url, trust } = await http2Node()
    await using _ = node
    for (const ALPNProtocols of [['http/1.1'], undefined]) {
      const options = { ca: trust.ca, ALPNProtocols, agent: false }
      const [response] = await once(get(`${url}/agents`, options), 'response')
      assert.equal(response.resume().statusCode, 200)
    }
  })

  needs('curl').it('can tell a complete download from a failed one in every version of HTTP', async () => {
    await using _ = await http.node.agent('archive', {
      handle: {
        async *download({ data: fails }) {
          yield new Uint8Array(10)
          await sleep(50)
          if (fails) throw new Error('The disk failed.')
        }
      }
    })
    const url = `${http.url}/agents/archive/streams?type=download`
    const headers = ['-H', 'accept: application/octet-stream', '-H', 'content-type: application/json']
    for (const version of ['--http1.0', '--http1.1', '--http2-prior-knowledge']) {
      const download = (fails: boolean) => promisify(execFile)('curl', [version, ...headers, '-d', `${fails}`, url])
      assert.equal((await download(false)).stdout.length, 10)
      await assert.rejects(download(true), version)
    }
  })

  it('can tell a complete stream from a failed one', async () => {
    const accept = { accept: 'text/event-stream' }
    assert.equal(
      (await http.post('/agents/desk/requests?type=count', 1, accept)).body,
      'data: "é"\n\ndata: 2\n\nevent: end\n\n'
    )
    assert.match(
      (await http.post('/agents/desk/streams?type=count', 'fail', accept)).body,
      /2\n\nevent: error\n.*out of paper/
    )
    assert.equal((await http.post('/agents/desk/streams?type=count', 1)).body, '"é"\n2\n')
    await assert.rejects(http.post('/agents/desk/streams?type=count', 'fail'), TypeError)
  })

  it('stream a body in both directions', async () => {
    const body = Buffer.alloc(2 ** 22, 'abc')
    const headers = { 'content-type': 'application/octet-stream' }
    const response = await fetch(`${http.url}/agents/desk/streams?type=echo`, { method: 'POST', headers, body })
    assert.ok(body.equals(await response.bytes()))
  })

  it('cancel their requests by disconnecting, pipelined ones included', async () => {
    const socket = connect(Number(new URL(http.url).port), '127.0.0.1')
    socket.write(`${HEAD.replace('echo', 'hang&timeout=600000')}\r\n`.repeat(2))
    await until('both to run', () => running === 2)
    socket.destroy()
    await until('both to be cancelled', () => running === 0)
  })

  it('are refused if a web page made the call', async () => {
    const pages: Record<string, string>[] = [
      { origin: 'https://page.example' },
      { origin: 'null' },
      { origin: 'http://127.0.0.1:1' },
      { 'sec-fetch-site': 'cross-site' }
    ]
    for (const headers of pages) assert.equal((await http.post('/agents/desk/messages', 1, headers)).status, 403)
    const rebound = 'GET /agents HTTP/1.1\r\nhost: 127.0.0.1.page.example\r\nconnection: close\r\n'
    assert.match(await raw(http.url, `${rebound}\r\n`), /^HTTP\/1.1 403/)
    await using proxied = await plainNode({ cleartext: true, tokens: { shop: 'sixteen-letters-or-more' } })
    assert.match(
      await raw(proxied.url, `${rebound}authorization: Bearer sixteen-letters-or-more\r\n\r\n`),
      /^HTTP\/1.1 200/
    )
  })

  it('get a status and a closed connection for oversized, malformed and slow requests', async () => {
    await using strict = await plainNode({ timeout: 1_000 }, { limits: { messageBytes: 65_536 } })
    const requests = [
      ['413', `${HEAD}content-length: 999999999\r\nexpect: 100-continue\r\n\r\n`],
      ['413', `${HEAD}transfer-encoding: chunked\r\n\r\nfffff\r\n${'x'.repeat(70_000)}`],
      ['431', `${HEAD}cookie: ${'x'.repeat(20_000)}\r\n\r\n`],
      ['400', 'hello there\r\n\r\n'],
      ['408', HEAD],
      ['408', `${HEAD}content-length: 9\r\n\r\n{`],
      ['', '']
    ] as const
    const answers = await Promise.all(requests.map(([, request]) => raw(strict.url, request)))
    assert.deepEqual(
      answers.map((answer) => answer.slice(9, 12)),
      requests.map(([status]) => status)
    )
    assert.ok(strict.node.counters().outsidersRefused >= 4)
  })

  it('find only real routes in /openapi.json', async () => {
    const served = JSON.parse(await (await fetch(`${http.url}/openapi.json`)).text())
    const input = { type: 'string' }
    const { paths } = openApiDocument(false, [
      { name: 'a b', tags: [], instances: 1, operations: [{ kind: 'request', type: 'x/y', input }] }
    ]) as typeof served
    const generic = Object.keys(served.paths).filter((path) => !/^\/agents\/[^{]/.test(path))
    assert.deepEqual(Object.keys(paths), [...generic, '/agents/a%20b/requests/x%2Fy'])
    for (const path of Object.keys({ ...paths, ...served.paths })) assert.ok(matchPath(path), path)
    assert.deepEqual(paths['/agents/a%20b/requests/x%2Fy'].post.requestBody.content['application/json'].schema, input)
  })

  it('publish a repeated event once, and resume a quiet subscription, across a restart', async () => {
    await using folder = await temporaryFolder()
    await using first = await plainNode({}, { dataDir: folder.path })
    const { id } = await read(`${first.url}/topics/sales`, /^id:.*\n/m)
    await Promise.all([1, 2, 3].map(() => first.post('/topics/sales', 'once', EVENT)))
    await first.node.stop()
    await using second = await plainNode({}, { dataDir: folder.path })
    assert.equal((await second.post('/topics/sales', 'once', EVENT)).body.status, 'duplicate')
    assert.equal((await second.post('/topics/sales', 'changed', EVENT)).status, 409)
    const keyed = [
      { b: { d: 1, c: 2 }, a: 3 },
      { a: 3, b: { c: 2, d: 1 } }
    ]
    for (const data of keyed)
      assert.equal((await second.post('/topics/sales', data, { 'idempotency-key': '1' })).status, 202)
    for (const data of ['no id', 'no id', 'last']) await second.post('/topics/sales', data)
    const { data } = await read(`${second.url}/topics/sales`, /"last".*\n/, id)
    assert.deepEqual(data, ['once', keyed[0], 'no id', 'no id', 'last'])
  })

  for (const joined of ['before', 'after']) {
    it(`are told once of a gap if a publisher has left that joined ${joined} they disconnected [slow]`, async () => {
      await using gateway = await plainNode()
      const url = `${gateway.url}/topics/sales`
      const early = await read(url, /^id:.*\n/m)
      await using publisher = await plainNode({}, { bootstrap: gateway.node.multiaddrs })
      await publisher.node.ready()
      const { id } = joined === 'after' ? early : await read(url, /^id:.*\n/m)
      await publisher.post('/topics/sales', 'lost')
      await publisher.node.stop()
      await until('the publisher to leave', () => gateway.node.peers().length === 0)
      const told = await read(url, /^data.*\n/m, id)
      assert.match(told.text, new RegExp(`event:gap\n.*\n.*left the mesh: ${publisher.node.peerId}`))
      await gateway.post('/topics/sales', 'next')
      assert.deepEqual((await read(url, /"next".*\n/, told.id)).data, ['next'])
    })
  }

  it('are told once of a gap, and get the new events, if a restored publisher has passed their offset [slow]', async () => {
    await using folder = await temporaryFolder()
    async function run(name: string, events: string[], last?: string) {
      await using http = await plainNode({}, { dataDir: `${folder.path}/${name}` })
      const url = `${http.url}/topics/sales`
      const id = last ?? (await read(url, /^id:.*\n/m)).id
      for (const data of events) await http.post('/topics/sales', data)
      return await read(url, new RegExp(`"${events.at(-1)}".*\n`), id)
    }
    const first = await run('live', ['a'])
    await cp(`${folder.path}/live`, `${folder.path}/backup`, { recursive: true })
    const second = await run('live', ['b'], first.id)
    assert.deepEqual(second.data, ['b'])
    const restored = await run('backup', ['c', 'd'], second.id)
    assert.match(restored.text, /^(:\n\n)?event:gap\n.*\n.*restored/)
    assert.equal(restored.text.match(/^event:gap/gm)!.length, 1)
    assert.deepEqual(restored.data.slice(-2), ['c', 'd'])
    assert.deepEqual((await run('backup', ['e'], restored.id)).data, ['e'])
  })

  it('make no publisher wait if they stop reading, and are told of a gap [slow]', async () => {
    await using gateway = await plainNode()
    const limits = { retention: { bytes: 2 ** 20 } }
    await using source = await plainNode({}, { bootstrap: gateway.node.multiaddrs, limits })
    await source.node.ready()
    const { body } = await fetch(`${gateway.url}/topics/frames`)
    const camera = await source.node.agent('camera')
    // It exceeds the buffers of the sockets, the link and the log.
    for (let i = 0; i < 600; i++) await camera.publish('frames', randomBytes(2 ** 16), { timeout: 20_000 })
    await camera.publish('frames', 'last')
    let text = ''
    let hasGap = false
    for await (const chunk of body!.pipeThrough(new TextDecoderStream())) {
      text = text.slice(-16) + chunk
      hasGap ||= text.includes('event:gap')
      if (text.includes('"last"')) break
    }
    assert.ok(hasGap)
  })

  it('are told of a gap if the log has moved on or was replaced', async () => {
    const url = `${http.url}/topics/quiet`
    const start = await read(url, /^id:.*\n/m)
    await http.post('/topics/quiet', 'first')
    const { id } = await read(url, /"first".*\n/, start.id)
    assert.match((await read(url, /^data.*\n/m, id!.replace(/\.\w+\./, '.1.'))).text, /event:gap\n.*\n.*new log/)
    const agent = await http.node.agent('publisher')
    for (let i = 0; i < 17_000; i++) await agent.publish('quiet', i)
    assert.match((await read(url, /^data.*\n/m, id)).text, /^event:gap/m)
  })
})
