import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { handled } from '../../../src/base/deadline.ts'
import type { Agent, McpSessionOptions, Node } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { Scope } from './kit.ts'
import { connect, eventsOf, GATEWAY } from './relay/kit.ts'
import { ScriptedServer } from './scripted-server.ts'

type Pings = 'answered' | 'ignored' | 'delayed'

/** Runs in a child with one thread. A call creates the file `started`, and blocks until the file `until` exists. */
function serve(pings: Pings): void {
  const fs = process.getBuiltinModule('node:fs')
  const say = (message: object): void => console.log(JSON.stringify({ jsonrpc: '2.0', ...message }))
  const tools = [{ name: 'work', inputSchema: { type: 'object' } }]
  const greeting = {
    protocolVersion: '2025-11-25',
    capabilities: { tools: {} },
    serverInfo: { name: 's', version: '1' }
  }
  const done = { content: [], structuredContent: { pid: process.pid } }
  const lines = process.getBuiltinModule('node:readline').createInterface(process.stdin)
  lines.on('line', (line) => {
    const { id, method, params } = JSON.parse(line)
    const { started, until, asks } = params?.arguments ?? {}
    if (method === 'ping') console.error('ping')
    if (method === 'ping' && pings === 'delayed') setTimeout(say, 800, { id, result: {} })
    if (id === undefined || (method === 'ping' && pings !== 'answered')) return
    if (started !== undefined) fs.writeFileSync(started, '')
    while (until !== undefined && !fs.existsSync(until))
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100)
    const question = { message: 'Keep it?', requestedSchema: { type: 'object', properties: {} } }
    if (asks) say({ id, method: 'elicitation/create', params: question })
    else say({ id, result: method === 'initialize' ? greeting : method === 'tools/list' ? { tools } : done })
  })
}

describe('a hosted MCP server that answers no ping [slow]', function () {
  this.timeout(180_000)
  const scope = new Scope()
  const command = (pings: Pings = 'answered') => ({ command: process.execPath, args: ['-e', `(${serve})('${pings}')`] })
  const eventually = (what: string, test: () => unknown): Promise<void> => until(what, test, 150_000)
  let gateway: Node
  let caller: Agent
  let folder: string

  async function host(name: string, server: object = command(), options: McpSessionOptions = {}): Promise<Node> {
    const servers = { [name]: { ...server, ...options } as never }
    const node = await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers } })
    await until(name, () => gateway.agents(name).some(({ peer }) => peer === String(node.peerId)))
    return node
  }
  const pidOf = async (name: string, data: object = {}, timeout = 170_000): Promise<number> =>
    (await caller.request(name, data, { type: 'work', timeout })).data.structuredContent.pid

  /** Cancels a call once it has blocked the server. A timeout could expire before the call arrives. */
  async function hang(name: string): Promise<void> {
    const data = { started: `${folder}/${name}`, until: `${folder}/never` }
    const cancel = new AbortController()
    const call = handled(caller.request(name, data, { type: 'work', timeout: 170_000, signal: cancel.signal }))
    await eventually('the blocked server', () => existsSync(data.started))
    cancel.abort()
    await assert.rejects(call, { code: 'ERR_ABORTED' })
  }

  /** The call starts while a ping is unanswered, and blocks the server for longer than three probes take. */
  async function callDuringProbe(pings: Pings): Promise<void> {
    const output = eventsOf(await host(pings, command(pings)), 'mcp-server-output')
    const pid = await pidOf(pings)
    output.length = 0
    await eventually('a ping', () => output.length > 0)
    const release = `${folder}/${pings}`
    const [after] = await Promise.all([
      pidOf(pings, { until: release }),
      sleep(55_000).then(() => writeFile(release, ''))
    ])
    assert.equal(after, pid)
  }

  /** They run at the same time, because each takes three real timeouts. */
  const scenarios: Record<string, () => Promise<void>> = {
    async 'leaves its pool, and is restarted'() {
      const hosts = [await host('pool'), await host('pool')]
      const ups = hosts.map((each) => eventsOf(each, 'mcp-server-up'))
      await hang('pool')
      await eventually('the withdrawal', () => gateway.agents('pool').length === 1)
      assert.equal(new Set(await Promise.all(Array.from({ length: 8 }, () => pidOf('pool')))).size, 1)
      await eventually('the restart', () => ups.flat().length > 0 && gateway.agents('pool').length === 2)
    },
    async "is replaced as a caller's process, although calls keep coming"() {
      const ended = eventsOf(await host('own', command('ignored'), { sessions: 'per-caller' }), 'mcp-session-ended')
      const first = await pidOf('own')
      await hang('own')
      await eventually('a new process', async () => (await pidOf('own', {}, 3_000).catch(() => first)) !== first)
      assert.equal(ended[0]?.reason, 'lost')
    },
    async 'is reconnected behind a URL, although calls keep coming'() {
      const server = scope.use(new ScriptedServer())
      const downs = eventsOf(await host('url', await server.listen()), 'mcp-server-down')
      server.on = { ping() {}, 'tools/list'() {}, 'tools/call'() {} }
      await eventually('the loss', () => pidOf('url', {}, 3_000).catch(() => downs.length > 0))
    },
    async 'is restarted although a call that followed the cancelled one still waits'() {
      const problems = eventsOf(await host('last'), 'mcp-relay-problem')
      await hang('last')
      await assert.rejects(pidOf('last'), { code: 'ERR_LINK_CLOSED' })
      assert.match(problems[0]!.message, /does not answer pings/)
    },
    async 'finishes a long call outside its pool, and may then ask a question'() {
      await Promise.all([host('s'), host('s')])
      const call = (await connect(scope, gateway, 'ada')).call('work', { until: `${folder}/done`, asks: true })
      await eventually('the withdrawal', () => gateway.agents('s').length === 1)
      assert.ok((await call).pid > 0)
      await eventually('the return', () => gateway.agents('s').length === 2)
    },
    async 'stays listed as the last host, and keeps its process'() {
      const downs = eventsOf(await host('only', command('ignored')), 'mcp-server-down')
      assert.equal(await pidOf('only'), await pidOf('only', { until: `${folder}/done` }))
      assert.deepEqual(downs, [])
    },
    'finishes a long call that follows an ignored ping': () => callDuringProbe('ignored'),
    'finishes a long call that could overtake the answer to a ping': () => callDuringProbe('delayed')
  }
  const outcomes = new Map<string, Promise<void>>()

  before(async () => {
    folder = scope.use(await temporaryFolder()).path
    gateway = await scope.node(GATEWAY)
    caller = await gateway.agent('caller')
    for (const [title, run] of Object.entries(scenarios)) outcomes.set(title, handled(run()))
    // The long calls outlast the restarts of the hung servers.
    await Promise.allSettled([...outcomes.values()].slice(0, 4))
    await writeFile(`${folder}/done`, '')
  })
  after(() => scope.disposeAsync())

  for (const title of Object.keys(scenarios)) it(title, () => outcomes.get(title))
})
