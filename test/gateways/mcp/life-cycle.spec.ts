import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Agent } from '../../../src/index.ts'
import { ROOT } from '../../kit/project.ts'
import { until } from '../../kit/until.ts'
import { Scope } from './kit.ts'
import { EVENTS, event, type ScriptedRequest, ScriptedServer, textResult } from './scripted-server.ts'

const WORK = { type: 'work', timeout: 60_000 }

describe('the session with a hosted URL', () => {
  let scope: Scope
  let server: ScriptedServer
  let caller: Agent
  let stop: () => Promise<void>
  const call = async (): Promise<string> => (await caller.request('crm', {}, WORK)).data.content[0].text

  /** Starts a call that the server holds until the returned function is called. */
  async function holdCall(): Promise<() => Promise<string>> {
    const held = Promise.withResolvers<ScriptedRequest>()
    server.on['tools/call'] = held.resolve
    const answer = call()
    const { reply } = await held.promise
    delete server.on['tools/call']
    return () => {
      reply(textResult('held'))
      return answer
    }
  }

  beforeEach(async () => {
    scope = new Scope()
    server = scope.use(new ScriptedServer())
    const node = await scope.node({ mcp: { servers: { crm: await server.listen() } } })
    await until('the server', () => node.agents('crm').length > 0)
    caller = await node.agent('caller')
    stop = () => node.stop()
  })
  afterEach(() => scope.disposeAsync())

  it('is renewed once for concurrent calls, keeps a running call, and ends with the node', async () => {
    const finish = await holdCall()
    let runs = 0
    server.on['tools/call'] = ({ reply }) => reply(textResult(String(++runs)))
    server.sessions.clear()
    assert.deepEqual((await Promise.all([call(), call(), call()])).sort(), ['1', '2', '3'])
    assert.equal(server.opened, 2)
    assert.equal(await finish(), 'held')
    await stop()
    await until('the end of the session', () => server.sessions.size === 0)
  })

  it('fails only the call that is refused', async () => {
    const finish = await holdCall()
    const cases = [
      [429, 'ERR_OVERLOADED', true],
      [401, 'ERR_FORBIDDEN', false],
      [403, 'ERR_FORBIDDEN', false],
      [502, 'ERR_HTTP', true]
    ] as const
    for (const [status, code, retryable] of cases) {
      server.on['tools/call'] = ({ response }) => response.writeHead(status, { 'retry-after': '7' }).end()
      await assert.rejects(call(), { code, retryable, message: new RegExp(`HTTP ${status} .Retry-After: 7`) })
    }
    assert.equal(await finish(), 'held')
    assert.equal(server.opened, 1)
  })

  it('fails a call whose stream ends early, and survives a refused ping', async () => {
    const finish = await holdCall()
    let pings = 0
    server.on.ping = ({ response }) => response.writeHead(++pings === 1 ? 503 : 429).end()
    server.on['tools/call'] = ({ response }) => response.writeHead(200, EVENTS).end(': nothing\n\n')
    for (let i = 0; i < 4; i++) await assert.rejects(call(), { code: 'ERR_LINK_CLOSED', message: /ended early/ })
    assert.ok(pings >= 4)
    assert.equal(await finish(), 'held')
    assert.equal(server.opened, 1)
  })

  it('resumes a stream from its last event, also after an empty resumption', async () => {
    const resumed: string[] = []
    server.on['tools/call'] = ({ id, response }) => {
      response.writeHead(200, EVENTS).end('id: 7\nretry: 1\ndata:\n\n')
      server.resume = (lastEventId, stream) =>
        stream
          .writeHead(200, EVENTS)
          .end(resumed.push(lastEventId) < 2 ? '' : event({ id, result: textResult('late') }))
    }
    assert.equal(await call(), 'late')
    assert.deepEqual(resumed, ['7', '7'])
  })
})

describe('the processes of a hosted command', () => {
  /** It logs to its standard output, and ignores SIGTERM and the end of its input. */
  const program = `process.on('SIGTERM', () => {})
    setTimeout(() => process.exit(), 120_000)
    console.log('starting\\n42')
    require('readline').createInterface(process.stdin).on('line', (line) => {
      const { id, method } = JSON.parse(line)
      const result = {
        initialize: { protocolVersion: '2025-11-25', capabilities: { tools: {} }, serverInfo: { name: 'a', version: '1' } },
        'tools/list': { tools: [{ name: 'work', inputSchema: { type: 'object' } }] }
      }[method] ?? { content: [], structuredContent: { pid: process.pid, launcher: process.ppid } }
      if (id !== undefined) console.log(JSON.stringify({ jsonrpc: '2.0', id, result }))
    })`

  it('end when the launcher crashes, and when the node stops [slow]', async () => {
    await using scope = new Scope()
    const db = { command: 'sh', args: ['-c', '"$@"; exit $?', 'launcher', process.execPath, '-e', program] }
    const node = await scope.node({ mcp: { servers: { db } } })
    const caller = await node.agent('caller')
    const processes = async (): Promise<{ pid: number; launcher: number }> => {
      await until('the server', () => node.agents('db').length > 0)
      return (await caller.request('db', {}, WORK)).data.structuredContent
    }
    const first = await processes()
    process.kill(first.launcher, 'SIGKILL')
    await until('the first exit', () => !isRunning(first.pid))
    const second = await processes()
    await node.stop()
    await until('the second exit', () => !isRunning(second.pid))
  })

  it('end when their parent is killed', async () => {
    const module = pathToFileURL(join(ROOT, 'src', 'system', 'process-group.ts'))
    const script = `const { ProcessGroup } = await import('${module}')
      const args = ['-c', '"$0" -e "setTimeout(() => {}, 120000)" & echo $!; wait', process.execPath]
      new ProcessGroup('sh', args, { env: process.env }).child.stdout.pipe(process.stdout)`
    const parent = spawn(process.execPath, ['--input-type=module', '-e', script])
    const [output] = await once(parent.stdout.setEncoding('utf8'), 'data')
    const pid = Number(output)
    const wasRunning = isRunning(pid)
    parent.kill('SIGKILL')
    assert.ok(wasRunning, output)
    await until('the exit', () => !isRunning(pid))
  })
})

/** An orphan stays a zombie in a container without an init process. */
function isRunning(pid: number): boolean {
  try {
    return existsSync('/proc/self') ? !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8')) : process.kill(pid, 0)
  } catch {
    return false
  }
}
