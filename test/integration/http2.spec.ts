import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { CloudEvent, emitterFor, HTTP, type Message as HttpMessage, Mode } from 'cloudevents'
import type { Agent, Message, Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { Client, EVENT, http2Node } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const run = promisify(execFile)

/** Uses only an HTTP client, as an agent in another language would. */
needs('openssl').describe('agents of any language, over HTTP/2', () => {
  let node: Node
  let url: string
  let client: Client
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let worker: Agent
  const received: Message[] = []
  const senders: string[] = []

  before(async () => {
    // The shared client is idle during other tests.
    const served = await http2Node({ timeout: 600_000 })
    ;({ node, url } = served)
    client = new Client(url, served.trust.ca)
    folder = await temporaryFolder()
    await writeFile(join(folder.path, 'ca.pem'), served.trust.ca)
    worker = await node.agent('worker', {
      receive: (message, { sender }) => {
        received.push(message)
        senders.push(sender.agent)
      },
      handle: {
        'plan.make': ({ data }) => ({ plan: data }),
        '*': ({ data }) => data,
        slow: () => new Promise(() => {}),
        refuses: () => {
          throw Object.assign(new Error('not on a Sunday'), { code: 'E_SUNDAY' })
        },
        async *count({ data }) {
          let bytes = 0
          for await (const chunk of data) bytes += chunk.length
          yield { bytes }
        }
      }
    })
  })
  after(async () => {
    client[Symbol.dispose]()
    await node.stop()
    await folder[Symbol.asyncDispose]()
  })
  beforeEach(() => {
    received.length = senders.length = 0
  })

  const curl = (...given: string[]) => ['-sS', '--http2', '--cacert', join(folder.path, 'ca.pem'), ...given]

  needs('curl').describe('curl', () => {
    const event = Object.entries(EVENT).flatMap(([name, value]) => ['-H', `${name}: ${value}`])
    const json = ['-H', 'content-type: application/json']

    it('sends a message and reads the receipt', async () => {
      const data = ['-H', 'ce-id: c1', '-d', '{"celsius":21}', `${url}/agents/worker/messages`]
      const { stdout } = await run(
        'curl',
        curl('-w', ' %{http_code} %{http_version}', ...event.slice(0, 2), ...event.slice(4), ...json, ...data)
      )
      const [, receipt, ended] = /^(\{.*\}) (.*)$/.exec(stdout)!
      assert.equal(ended, '202 2')
      assert.deepEqual(
        { ...JSON.parse(receipt!), peer: '' },
        {
          id: 'c1',
          status: 'delivered',
          attempts: 1,
          transport: 'local',
          route: 'local',
          peer: ''
        }
      )
      assert.deepEqual(
        received.map(({ data, id, type }) => [data, id, type]),
        [[{ celsius: 21 }, 'c1', 'test']]
      )
      assert.match(received[0]!.source, /^phoenix:\/\/\w+\/anonymous\?source=%2Ftests$/)
      assert.deepEqual(senders, ['anonymous'])
    })

    it('subscribes and resumes from its last position', async () => {
      const reading = spawn('curl', curl('-N', `${url}/topics/orders.*`))
      let text = ''
      reading.stdout.on('data', (chunk) => (text += chunk))
      await until('the subscription to be there', () => text.startsWith(':'))
      for (const n of [1, 2]) await worker.publish('orders.created', { n }, { id: `o${n}`, type: 'order' })
      await until('both events', () => text.includes('"n":2'))
      reading.kill()
      const events = Array.from(text.matchAll(/^id:(.*)\ndata:(.*)\n\n/gm), ([, id, data]) => ({
        id,
        ...JSON.parse(data!)
      }))
      assert.deepEqual(
        events.map(({ type, subject, data }) => [type, subject, data]),
        [
          ['order', 'orders.created', { n: 1 }],
          ['order', 'orders.created', { n: 2 }]
        ]
      )
      const [, firstId] = /^id:(.*)\ndata:/m.exec(text)!
      await worker.publish('orders.created', { n: 3 }, { type: 'order' })
      const again = spawn('curl', curl('-N', '-H', `last-event-id: ${firstId}`, `${url}/topics/orders.*`))
      let rest = ''
      again.stdout.on('data', (chunk) => (rest += chunk))
      await until('the unseen events', () => rest.includes('"n":3'))
      again.kill()
      assert.deepEqual(
        Array.from(rest.matchAll(/"data":(\{.*?\})/g), ([, data]) => data),
        ['{"n":2}', '{"n":3}']
      )
    })
  })

  describe('the CloudEvents SDK', () => {
    const post = async (path: string, { headers, body }: HttpMessage) => {
      const answer = await client.post(path, headers as Record<string, string>, String(body))
      return { headers: answer.headers, body: answer.body, status: answer.status }
    }
    const cloudEvent = () =>
      new CloudEvent({ type: 'plan.make', source: '/sdk', subject: 'räume 100%', partitionkey: 'p', data: { job: 7 } })

    for (const [name, mode] of [
      ['binary', Mode.BINARY],
      ['structured', Mode.STRUCTURED]
    ] as const) {
      it(`emits requests in ${name} mode, and parses the reply`, async () => {
        const emit = emitterFor((message: HttpMessage) => post('/agents/worker/requests', message), {
          mode,
          binding: HTTP
        })
        const { status, headers, body } = (await emit(cloudEvent())) as unknown as Awaited<ReturnType<typeof post>>
        assert.equal(status, 200)
        const reply = HTTP.toEvent({ headers, body }) as CloudEvent<unknown>
        assert.equal(reply.type, 'plan.make.reply')
        assert.deepEqual(reply.data, { plan: { job: 7 } })
      })
    }

    it('sends messages that arrive with all their attributes', async () => {
      const event = cloudEvent()
      assert.equal((await post('/agents/worker/messages', HTTP.structured(event))).status, 202)
      const [message] = received
      assert.deepEqual([message!.id, message!.subject, message!.time], [event.id, 'räume 100%', event.time])
      assert.deepEqual(message!.extensions, { partitionkey: 'p' })
    })
  })

  needs('h2load').it('h2load reports no errors [slow]', async () => {
    await writeFile(join(folder.path, 'body.json'), '{"a":1}')
    // A busy machine sheds lower priorities.
    const urgent = { 'ce-phoenixrouting': '{"priority":"critical"}' }
    const headers = Object.entries({ ...EVENT, 'content-type': 'application/json', ...urgent }).flatMap(([k, v]) => [
      '-H',
      `${k}: ${v}`
    ])
    const load = ['-n', '2000', '-c', '5', '-m', '50', '-d', join(folder.path, 'body.json')]
    const { stdout } = await run('h2load', [...load, ...headers, `${url}/agents/worker/requests`])
    assert.match(stdout, /2000 succeeded, 0 failed, 0 errored, 0 timeout/)
    assert.match(stdout, /status codes: 2000 2xx/)
    assert.match(stdout, /TLS Protocol: TLSv1\.3[\s\S]*Cipher: TLS_AES_256_GCM_SHA384[\s\S]*Application protocol: h2/)
  })

  it('get an HTTP status and an error code for failures', async () => {
    const codes = async (path: string, headers: object, body = '{}') => {
      const answer = await client.post(path, { 'content-type': 'application/json', ...headers }, body)
      assert.equal(answer.headers['content-type'], 'application/problem+json')
      const { status, code } = JSON.parse(answer.body)
      assert.equal(status, answer.status)
      return [status, code]
    }
    const asked = '/agents/worker/requests'
    assert.deepEqual(await codes(asked, {}), [400, 'ERR_INVALID_MESSAGE'])
    assert.deepEqual(await codes(asked, EVENT, '{'), [400, 'ERR_MALFORMED'])
    assert.deepEqual(await codes(asked, { ...EVENT, 'ce-specversion': '0.3' }), [400, 'ERR_INVALID_MESSAGE'])
    assert.deepEqual(await codes('/agents/nobody/requests', EVENT), [404, 'ERR_NO_RESPONDERS'])
    assert.deepEqual(await codes(asked, { ...EVENT, 'ce-type': 'refuses' }), [500, 'E_SUNDAY'])
    const deadline = JSON.stringify({ deadline: Date.now() + 1_000 })
    assert.deepEqual(await codes(asked, { ...EVENT, 'ce-type': 'slow', 'ce-phoenixqos': deadline }), [
      504,
      'ERR_TIMEOUT'
    ])
    assert.deepEqual(await codes(asked, { ...EVENT, 'ce-type': 'slow', prefer: 'wait=0' }), [504, 'ERR_TIMEOUT'])
    assert.deepEqual(await codes('/topics/no..topic', EVENT), [400, 'ERR_INVALID_TOPIC'])
    assert.deepEqual(await codes('/elsewhere', EVENT), [404, 'ERR_USAGE'])
    assert.deepEqual(await codes('/healthz', EVENT), [405, 'ERR_USAGE'])
  })

  it('have retries deduplicated and cannot reuse an id for other data', async () => {
    const send = async (source: string, body: string) => {
      const headers = { ...EVENT, 'ce-id': 'once', 'ce-source': source, 'content-type': 'text/plain; charset=UTF-8' }
      const answer = await client.post('/agents/worker/messages', headers, body)
      const { status, code } = JSON.parse(answer.body)
      return [answer.status, code ?? status]
    }
    assert.deepEqual(await send('/a', 'one'), [202, 'delivered'])
    assert.deepEqual(await send('/a', 'one'), [202, 'duplicate'])
    assert.deepEqual(await send('/a', 'two'), [409, 'ERR_ID_REUSED'])
    assert.deepEqual(await send('/b', 'two'), [202, 'delivered'])
    assert.deepEqual(
      received.map(({ data }) => data),
      ['one', 'two']
    )
  })

  it('send batches and get a result per event', async () => {
    const event = (id: string, more: object = {}) => ({
      specversion: '1.0',
      id,
      source: '/batch',
      type: 'test',
      ...more
    })
    const headers = { 'content-type': 'application/cloudevents-batch+json' }
    const send = async (...events: object[]) => {
      const { status, body } = await client.post('/agents/worker/messages', headers, JSON.stringify(events))
      return [status, JSON.parse(body).map((end: { status: unknown }) => end.status)]
    }
    assert.deepEqual(await send(event('1', { data: 1 }), event('2', { data: 2 })), [202, ['delivered', 'delivered']])
    assert.deepEqual(
      received.map(({ data }) => data),
      [1, 2]
    )
    assert.deepEqual(await send(event('3'), event('2', { data: 'other' })), [207, ['delivered', 409]])
    assert.deepEqual(await send(), [202, []])
  })

  it('set delivery options', async () => {
    const asked = {
      ...EVENT,
      'ce-id': 'qos',
      'ce-phoenixrouting': '{"priority":"high","key":"k"}',
      'ce-phoenixdelivery': '{"mode":"exactly-once"}',
      traceparent: '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
    }
    assert.equal((await client.post('/agents/worker/messages', asked)).status, 202)
    const [message] = received
    assert.deepEqual([message!.routing?.priority, message!.routing?.key], ['high', 'k'])
    assert.equal(message!.guarantee?.mode, 'exactly-once')
    assert.equal(message!.trace?.traceparent.slice(0, 35), '00-0af7651916cd43dd8448eb211c80319c')
  })

  it('watch the available agent names', async () => {
    const first = await client.get('/agents')
    assert.deepEqual(JSON.parse(first.body).agents, ['worker'])
    const known = { 'if-none-match': first.headers.etag }
    assert.deepEqual(await client.get('/agents', known).then(({ status, body }) => [status, body]), [304, ''])
    const next = client.get('/agents', { ...known, prefer: 'wait=30' })
    await using _ = await node.agent('newcomer')
    assert.deepEqual(JSON.parse((await next).body).agents, ['newcomer', 'worker'])
  })

  it('stream bulk data as JSON lines and as bytes', async () => {
    const streams = '/agents/worker/streams'
    const bytes = { ...EVENT, 'ce-type': 'count', 'content-type': 'application/octet-stream' }
    const counted = await client.post(streams, bytes, new Uint8Array(3_000_000))
    assert.deepEqual([counted.headers['content-type'], counted.body], ['application/x-ndjson', '{"bytes":3000000}\n'])
    const whole = await client.post(streams, { ...EVENT, 'content-type': 'application/json' }, '{"a":[1]}')
    assert.equal(whole.body, '{"a":[1]}\n')
  })
})
