import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { PassThrough } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { Client } from '@modelcontextprotocol/client'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { StdioServerTransport } from '@modelcontextprotocol/server/stdio'
import { run } from '../../src/cli/run.ts'
import { FIXTURE, INFO, MODERN, Scope } from '../gateways/mcp/kit.ts'
import { bundled } from '../kit/bundled.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { until } from '../kit/until.ts'
import { Phoenix, within } from './phoenix.ts'

const MAIN = fileURLToPath(bundled(new URL('../../src/cli/main.ts', import.meta.url)))

describe('phoenix mcp [slow]', () => {
  const scope = new Scope()
  let data: string
  let address: string

  before(async () => {
    data = scope.use(await temporaryFolder()).path
    const args = ['mcp', 'host', 'test', '--data', data, '--env', 'FIXTURE_A', '--', FIXTURE.command, ...FIXTURE.args]
    const host = new Phoenix(args, { cwd: data, env: { FIXTURE_A: '1', FIXTURE_B: '2' } })
    scope.defer(async () => assert.equal((await host.stop('SIGTERM')).code, 0))
    address = (await host.printed(/listening on (\S+)/))[1]!
    await host.printed(/mcp-server-up/)
  })
  after(() => scope.disposeAsync())

  it('serves a hosted server over stdio through a running node', async () => {
    const client = scope.adopt(new Client(INFO), (each) => each.close())
    const args = [MAIN, 'mcp', 'serve', '--data', data, '--expose', 'other,test']
    await client.connect(new StdioClientTransport({ command: process.execPath, args }))
    assert.match(JSON.stringify(await client.callTool({ name: 'test_state' })), /"variables":\["FIXTURE_A"\]/)
    const arg1 = 'é\u2028'.repeat(50_000)
    const { messages } = await client.getPrompt({ name: 'test_prompt_with_arguments', arguments: { arg1, arg2: 'b' } })
    assert.deepEqual(messages[0]!.content, { type: 'text', text: `${arg1} and b` })
  })

  it('joins with --bootstrap, announces changes and exits when its input ends', async () => {
    const [stdin, stdout] = [new PassThrough(), new PassThrough()]
    const cli = { env: {}, stdin, stdout, stderr: process.stderr, signal: new AbortController().signal }
    const exited = run(['mcp', 'serve', '--bootstrap', address, '--expose', '*'], cli)
    let changes = 0
    const client = new Client(INFO, {
      ...MODERN,
      listChanged: { tools: { autoRefresh: false, onChanged: () => changes++ } }
    })
    // This transport is the SDK's line framing over any two streams.
    await client.connect(new StdioServerTransport(stdout, stdin))
    await client.callTool({ name: 'test_trigger_tool_change' })
    await until('the notification', () => changes > 0)
    await client.close()
    stdin.end()
    assert.equal(await exited, 0)
  })

  it('rejects bad usage', async () => {
    for (const [args, message] of [
      [['serve'], /--expose/],
      [['serve', '--expose', 'tool*'], /pattern such as/],
      [['host', 'a'], /command/],
      [['host', 'a', '--env', 'UNSET', '--', 'x'], /UNSET is not set/]
    ] as const) {
      const { code, stderr } = await within(['mcp', ...args])
      assert.equal(code, 2)
      assert.match(stderr, message)
    }
  })

  it('shares the mesh settings of ./phoenix.yaml with phoenix start, but not its folder or listeners', async () => {
    await using folder = await temporaryFolder()
    const http2 = { listen: '127.0.0.1:0', tokens: { shop: '0123456789abcdef' } }
    const file = { dataDir: 'data', region: 'eu', transports: { http2 }, mcp: { expose: ['*'] } }
    await writeFile(`${folder.path}/phoenix.yaml`, JSON.stringify(file))
    const print = (...flags: string[]) => within(['mcp', 'host', 'a', '--print-config', ...flags, '--', 'x'])
    const before = process.cwd()
    process.chdir(folder.path)
    try {
      const { stdout, stderr } = await print()
      assert.match(stderr, /ignoring dataDir, transports.http2, mcp in/)
      assert.match(stdout, /^dataDir +- /m)
      assert.match(stdout, /^region +"eu"/m)
      assert.match((await print('--http', '127.0.0.1:0')).stdout, /tokens\.shop/)
      assert.match((await print('--config', 'phoenix.yaml')).stdout, /^dataDir +"data"/m)
    } finally {
      process.chdir(before)
    }
  })

  it("uses no data folder by default, and hides the server's variables", async () => {
    const { stdout } = await within(['mcp', 'host', 'a.b', '--print-config', '--env', 'KEY=hunter2', '--', 'x'])
    assert.match(stdout, /mcp\.servers\.a\.b\.env\.KEY +"\(secret\)"/)
    assert.match(stdout, /^dataDir +- /m)
  })
})
