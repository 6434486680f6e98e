import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { createNode, type Metric } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { readRepositoryFile, rows } from '../../kit/markdown.ts'
import { meshOf } from '../../kit/mesh.ts'
import { until } from '../../kit/until.ts'

const OPENMETRICS = 'application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.4'
const listen = '127.0.0.1:0'

/** Maps each sample's name and labels to its value. */
async function scrape(url: string, headers: Record<string, string> = {}): Promise<Map<string, number>> {
  const response = await fetch(url, { headers })
  assert.equal(response.status, 200)
  const lines = (await response.text()).split('\n').filter((line) => line !== '' && !line.startsWith('#'))
  return new Map(lines.map((line) => [line.slice(0, line.lastIndexOf(' ')), Number(line.slice(line.lastIndexOf(' ')))]))
}

describe('node metrics', () => {
  it('expose counts, failures, durations and transports to Prometheus [fast]', async () => {
    await using mesh = await meshOf({ observability: { listen } }, { observability: { listen } })
    const [client, server] = mesh.nodes
    const fail = () => {
      throw new Error('no')
    }
    await server.agent('worker', { receive: () => {}, handle: { run: async () => 1, fail } })
    await server.agent('worker', { receive: () => {}, handle: { run: async () => 1, fail } })
    const caller = await client.agent('caller')
    const orders = (await server.agent('clerk')).subscribe('orders.>')
    await orders.ready
    await until('both instances are known', () => client.agents('worker').length === 2)
    for (let i = 0; i < 4; i++) {
      await caller.send('worker', i, { delivery: 'at-least-once' })
      await caller.request('worker', i, { type: 'run' })
    }
    await assert.rejects(caller.request('worker', 1, { type: 'fail' }))
    await assert.rejects(caller.request('nobody', 1))
    await caller.publish('orders.new', 1, { waitFor: { subscribers: 1 } })

    const sent = await scrape(client.endpoints[0]!)
    const of = (name: string): number | undefined => sent.get(`phoenix_${name}`)
    assert.deepEqual(
      ['message', 'request', 'publication'].map((kind) => of(`sent_total{kind="${kind}"}`)),
      [4, 6, 1]
    )
    assert.equal(of('send_failures_total{kind="request"}'), 2)
    assert.deepEqual([of('request_duration_seconds_count'), of('request_duration_seconds_bucket{le="+Inf"}')], [6, 6])
    assert.ok(of('link_sent_bytes_total{transport="tcp",lane="normal"}')! > 0)
    assert.deepEqual([of('members{state="alive"}'), of('connected_peers{transport="tcp"}')], [1, 1])
    assert.ok(sent.get('process_cpu_seconds_total')! > 0)

    const handled = await scrape(server.endpoints[0]!, { accept: OPENMETRICS })
    const at = (name: string): number | undefined => handled.get(`phoenix_${name}`)
    assert.equal(at('agents'), 3)
    assert.equal(at('agent_handled_total{agent="worker",kind="message"}'), 4)
    assert.equal(at('agent_handled_total{agent="worker",kind="request"}'), 5)
    assert.equal(at('agent_failures_total{agent="worker",kind="request"}'), 1)
    assert.equal(at('handler_duration_seconds_count{kind="request"}'), 5)
    assert.ok(at('link_received_bytes_total{transport="tcp",lane="normal"}')! > 0)
    // OpenMetrics and the older Prometheus text format name counters differently.
    const again = [...(await scrape(client.endpoints[0]!)).keys()]
    // The first garbage collection of each kind adds its series, and may run between the two scrapes.
    const isNewCollection = (name: string): boolean => name.startsWith('nodejs_gc_') && !sent.has(name)
    assert.deepEqual(again.filter((name) => !isNewCollection(name)).sort(), [...sent.keys()].sort())
  })

  it('match the documentation exactly', async () => {
    await using node = await createNode()
    await node.consensus('config', { voters: [node.peerId] })
    await node.agent('worker')
    const documented = rows(readRepositoryFile('docs/monitoring.md'), /^`phoenix_/)
    const described = new Map(documented.map(([name, ...rest]) => [name, rest]))
    assert.equal(described.size, documented.length)
    const told = node.metrics()
    assert.deepEqual(
      [...described.keys()],
      told.map(({ name }) => `\`${name}\``)
    )
    for (const metric of told) {
      const [type, labels, help] = described.get(`\`${metric.name}\``)!
      assert.deepEqual([type, labelsOf(metric) ?? labels, help], [metric.type, labels, metric.help])
    }
  })

  it('always count, and measure durations after the first read', async () => {
    await using node = await createNode()
    const worker = await node.agent('worker', { handle: { run: () => 1 } })
    const seen = () => {
      const value = (name: string) => node.metrics().find((metric) => metric.name === name)!.values
      return [value('phoenix_agent_handled_total')[1]!.value, value('phoenix_agent_timed_total')[1]!.value]
    }
    await worker.request('worker', 1, { type: 'run' })
    assert.deepEqual(seen(), [1, 0])
    await worker.request('worker', 1, { type: 'run' })
    assert.deepEqual(seen(), [2, 1])
  })

  it('time a stream until its first part, even if it fails later', async () => {
    await using node = await createNode({ observability: { listen } })
    const count = async function* ({ data }: { data: unknown }) {
      yield 1
      if (data === 'break') throw new Error('no')
    }
    const agent = await node.agent('worker', { handle: { count } })
    const read = async (data: string) => {
      for await (const _ of agent.stream('worker', data, { type: 'count' }));
    }
    await read('end')
    await assert.rejects(read('break'))
    const all = new Map(node.metrics().map(({ name, values }) => [name, values]))
    const answered = all.get('phoenix_request_duration_seconds')!.at(-1)!.value
    const failed = all.get('phoenix_send_failures_total')!.find(({ labels }) => labels['kind'] === 'request')!.value
    assert.deepEqual([answered, failed], [2, 1])
  })
})

describe('the Prometheus endpoint', () => {
  it('requires the configured token and counts rejections', async () => {
    await using folder = await temporaryFolder()
    const tokenFile = join(folder.path, 'token')
    await writeFile(tokenFile, 'sixteen-letters-or-more\n')
    await using node = await createNode({ observability: { listen, tokenFile } })
    const [url] = node.endpoints as [string]
    const status = async (authorization?: string) =>
      (await fetch(url, authorization === undefined ? {} : { headers: { authorization } })).status
    assert.deepEqual(
      [await status(), await status('Bearer another-token-than-that'), await status('Bearer sixteen-letters-or-more')],
      [401, 401, 200]
    )
    assert.equal(node.counters().outsidersRefused, 2)
  })

  it('names the option if its port is taken or its token file is invalid', async () => {
    await using folder = await temporaryFolder()
    await using node = await createNode({ observability: { listen } })
    const { port } = new URL(node.endpoints[0]!)
    await assert.rejects(createNode({ observability: { listen: `127.0.0.1:${port}` } }), {
      code: 'ERR_LISTEN',
      message: /^observability\.listen: cannot listen on 127\.0\.0\.1:\d+: .*EADDRINUSE/,
      details: { key: 'observability.listen' }
    })
    const tokenFile = join(folder.path, 'token')
    const refused = { code: 'ERR_CONFIG', details: { key: 'observability.tokenFile' } }
    await assert.rejects(createNode({ observability: { listen, tokenFile } }), refused)
    await writeFile(tokenFile, 'short')
    await assert.rejects(createNode({ observability: { listen, tokenFile } }), refused)
  })

  it('survives unknown paths and malformed HTTP', async () => {
    await using node = await createNode({ observability: { listen } })
    const [url] = node.endpoints as [string]
    const { origin, port } = new URL(url)
    assert.equal((await fetch(`${origin}/`)).status, 404)
    assert.equal((await fetch(url, { method: 'POST', body: 'x' })).status, 405)
    assert.equal((await fetch(url, { method: 'HEAD' })).status, 200)
    for (const badRequest of ['nonsense\r\n\r\n', `GET /metrics HTTP/1.1\r\nx: ${'x'.repeat(20_000)}\r\n\r\n`]) {
      const socket = connect(Number(port), '127.0.0.1')
      socket.write(badRequest)
      assert.match(await text(socket), /^HTTP\/1\.1 4\d\d /)
    }
    assert.equal((await fetch(url)).status, 200)
  })
})

/** Formats labels as the documentation does. Returns undefined for a metric without values. */
function labelsOf({ values }: Metric): string | undefined {
  const [first] = values
  if (first === undefined) return undefined
  const names = Object.keys(first.labels).filter((name) => name !== 'le')
  return names.map((name) => `\`${name}\``).join(', ')
}
