import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { parseDuration, parseSize } from '../../src/base/units.ts'
import { Output, table } from '../../src/cli/output.ts'
import { readSettings } from '../../src/cli/settings/settings.ts'
import { createNode, type Node } from '../../src/index.ts'
import { bootstrapFile } from '../../src/membership/bootstrap.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { node as schema } from '../../src/node/config/schema.ts'
import { settingsIn } from '../../src/node/config/shape.ts'
import { unitOf } from '../../src/node/config/values.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

describe('input as people write it', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let node: Node
  let received: unknown
  const file = async (name: string, content: string | Uint8Array): Promise<string> => {
    await writeFile(join(folder.path, name), content, { mode: 0o600 })
    return join(folder.path, name)
  }
  const echo = (...data: string[]) =>
    within(['request', 'echo', ...data, '--type', 'echo', '--timeout', '1m', '--data', folder.path])
  const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le')

  before(async () => {
    folder = await temporaryFolder()
    node = await createNode({ dataDir: folder.path })
    await node.agent('echo', { handle: { echo: ({ data }) => (received = data) } })
  })
  after(async () => {
    await node.stop()
    await folder[Symbol.asyncDispose]()
  })

  it('parses units and rejects ambiguous ones', () => {
    assert.deepEqual(['5s', '1.1 Hours', '1m30s', '250ms'].map(parseDuration), [5_000, 3_960_000, 90_000, 250])
    assert.deepEqual(['16MiB', '16Mi', '1.5 kB', '7B'].map(parseSize), [2 ** 24, 2 ** 24, 1_500, 7])
    for (const text of ['', '1M', '1,5s', '-1s', '0.5ms', '1h30', '1,024B']) {
      assert.deepEqual([parseDuration(text), parseSize(text)], [undefined, undefined], text)
    }
  })

  it('accepts units for every duration and size of createNode()', () => {
    const { limits } = resolveConfig({ limits: Object.freeze({ messageBytes: '1MiB', requestTimeout: '2m' }) })
    assert.deepEqual([limits.messageBytes, limits.requestTimeout], [2 ** 20, 120_000])
    for (const [key, shape] of settingsIn(schema)) {
      if (/([bB]ytes|Time|[tT]imeout|Ttl|\.age|Skew|After)$/.test(key)) assert.ok(unitOf(shape), key)
    }
  })

  it('reads variables and a UTF-16 file with blank and quoted values', async () => {
    const yaml = '# settings\rname: café\r\nrelay:\r\nnat: yes\r\nlimits:\r\n  maxRetries: "7"\r\n  readTimeout: 5s\r\n'
    const blank = { PHOENIX_NAME: '', PHOENIX_NAT: ' ', PHOENIX_DATA: '' }
    const env = { ...blank, PHOENIX_DEBUG: 'TRUE', PHOENIX_COMPRESSION: '0', PHOENIX_LOG_LEVEL: 'INFO' }
    const { config } = await readSettings({ config: await file('phoenix.yaml', utf16(yaml)) }, env)
    assert.partialDeepStrictEqual(config, { name: 'café', nat: true, limits: { maxRetries: 7, readTimeout: 5_000 } })
    assert.partialDeepStrictEqual(config, { debug: true, compression: false, logLevel: 'info', dataDir: './data' })
  })

  it('refuses a file in another encoding, and names the cause', async () => {
    const latin1 = await file('latin1.yaml', Buffer.from('name: café', 'latin1'))
    const refusal = { code: 'ERR_CONFIG', message: /latin1\.yaml is not valid UTF-8\. Save it as UTF-8/ }
    await assert.rejects(readSettings({ config: latin1 }, {}), refusal)
    for (const option of ['authority', 'privateNetwork'])
      await assert.rejects(createNode({ [option]: latin1 }), refusal)
  })

  it('refuses UTF-16 without a byte order mark, and reads files that were joined with their marks', async () => {
    const unmarked = await file('unmarked.txt', Buffer.from('/ip4/127.0.0.1/tcp/1\n', 'utf16le'))
    await assert.rejects(bootstrapFile(unmarked)(), /unmarked\.txt contains NUL bytes.* Save it as UTF-8/)
    const { config } = await readSettings({ config: await file('joined.yaml', '\ufeffname: a\n\ufeffzone: b\n') }, {})
    assert.partialDeepStrictEqual(config, { name: 'a', zone: 'b' })
  })

  it('reads dotted keys, numbers meant as text and a folder under ~', async () => {
    const yaml = 'zone: 01\ndataDir: ~/mesh\nlimits.maxRetries: 7\nlimits: { readTimeout: 5s }\n'
    const { config } = await readSettings({ config: await file('dotted.yaml', yaml) }, {})
    const limits = { maxRetries: 7, readTimeout: 5_000 }
    assert.partialDeepStrictEqual(config, { zone: '01', dataDir: `${homedir()}/mesh`, limits })
    for (const [text, message] of [
      [`${yaml}limits.readTimeout: 1s`, /sets limits.readTimeout twice/],
      ['dataDir: false', /dataDir must be/],
      ['a2a: { expose: "a, b" }', /a2a.expose\[0\] must be an agent name/]
    ] as const) {
      await assert.rejects(readSettings({ config: await file('bad.yaml', text) }, {}), message)
    }
  })

  it("reads an MCP client's file, and secrets from variables", async () => {
    const yaml = `
      transports.http2: { listen: '127.0.0.1:0', tokens: { shop: '\${TOKEN_OF_THE_SHOP}' } }
      mcpServers:
        a.b:
          command: x
          args: [--port, 3000, 1.10, '\${env:KEY}', '$\${KEY}']
          env: { A: TRUE, B: '', C: '\${UNSET:-c}' }
          autoApprove: []
        web: { serverUrl: 'http://127.0.0.1:1/?key=\${KEY}', timeout: 60 }
        unused: { command: '\${UNSET}', disabled: true }`
    const flags = { config: await file('client.yaml', yaml) }
    const env = { KEY: 'hunter2', TOKEN_OF_THE_SHOP: 'hunter2-0123456789' }
    const { config, origins } = await readSettings(flags, env)
    assert.partialDeepStrictEqual(config.mcp?.servers, {
      'a.b': { args: ['--port', '3000', '1.10', 'hunter2', `\${KEY}`], env: { A: 'TRUE', B: '', C: 'c' } },
      web: { url: 'http://127.0.0.1:1/?key=hunter2' }
    })
    assert.partialDeepStrictEqual(config.transports.http2, { tokens: { shop: env.TOKEN_OF_THE_SHOP } })
    assert.doesNotMatch(JSON.stringify([...origins]), /hunter2/)
    await assert.rejects(readSettings(flags, { KEY: 'k' }), /tokens.shop needs the variable TOKEN_OF_THE_SHOP/)
    assert.throws(() => resolveConfig({ mcp: { servers: { a: { command: 'x', disabledTools: [] } as never } } }))
  })

  it("finds the running node through the file's dataDir", async () => {
    const env = { PHOENIX_CONFIG: await file('node.json', JSON.stringify({ dataDir: folder.path })) }
    assert.match((await within(['agents'], env)).stdout, /^echo/m)
  })

  it('joins a private network with the key of the file or variable, and a QUIC address', async () => {
    const key = (await within(['keys', 'swarm'])).stdout
    await using closed = await createNode({ privateNetwork: key })
    await using quic = await createNode({ listen: ['/ip4/127.0.0.1/udp/0/quic-v1'] })
    const PHOENIX_CONFIG = await file('closed.json', JSON.stringify({ privateNetwork: key, agents: 'missing.mjs' }))
    for (const [{ multiaddrs }, env] of [
      [closed, { PHOENIX_CONFIG }],
      [closed, { PHOENIX_PRIVATE_NETWORK: key }],
      [quic, {}]
    ] as const) {
      const { code, stderr } = await within(['peers', '--bootstrap', String(multiaddrs[0])], env)
      assert.equal(code, 0, stderr)
    }
  })

  it('rejects an empty variable that would turn off access control', async () => {
    for (const variable of ['PHOENIX_PRIVATE_NETWORK', 'PHOENIX_AUTHORITY', 'PHOENIX_OBSERVABILITY_TOKEN']) {
      await assert.rejects(readSettings({}, { PHOENIX_CONFIG: '', [variable]: '' }), new RegExp(variable))
    }
  })

  it('carries 64-bit integers and binary files through the control socket', async () => {
    const { stdout } = await echo(`@${await file('job.json', utf16('{"id":1234567890123456800,"op":{"$set":1}}'))}`)
    assert.deepEqual(received, { id: 1234567890123456800n, op: { $set: 1 } })
    assert.match(stdout, /"id": 1234567890123456800,/)
    await echo(`@${await file('image.png', Uint8Array.of(0x89, 0x50))}`, '--bytes')
    assert.deepEqual(received, Uint8Array.of(0x89, 0x50))
  })

  it('takes a key id that starts like an option', async () => {
    for (const id of ['-p', '-V', '-h', '--'].map((start) => `${start}PCcOPM7xcGIXVWF0CnYg`)) {
      const revoked = await within(['keys', 'revoke', '--json', id, '--data', folder.path])
      assert.match(JSON.parse(revoked.stderr).error.message, new RegExp(`^${id} is neither a PeerId nor`))
      const rules = await file('rules.yaml', `- { effect: allow, action: send, from: "${id}", to: echo }`)
      assert.match((await within(['auth', 'check', id, 'send', 'echo', '--rules', rules])).stdout, /^allowed: a rule/)
    }
    assert.match((await within(['keys', 'revoke', 'x', '--jsno'])).stderr, /unknown option '--jsno'/)
  })

  it('leaves other arguments unchanged if they resemble such a key id', async () => {
    const id = '-pPCcOPM7xcGIXVWF0CnYg'
    await within([
      'request',
      'echo',
      '--type',
      'echo',
      '--key',
      'an auth check here',
      '--data',
      folder.path,
      '--text',
      '--',
      id
    ])
    assert.equal(received, id)
    const rules = await file('rules.yaml', `- { effect: allow, action: send, from: "${id}", to: echo, type: "${id}" }`)
    const { stdout } = await within(['auth', '--rules', rules, 'check', '--type', id, id, 'send', 'echo'])
    assert.match(stdout, /^allowed: a rule/)
  })

  it('rejects an invalid .json file with its position', async () => {
    const { code, stderr } = await echo(`@${await file('bad.json', '{\n  "a": None\n}')}`)
    assert.equal(code, 2)
    assert.match(stderr, /bad\.json: .*line 2, column 8/)
  })

  it('escapes control characters, except in a redirected text reply', async () => {
    const text = 'a\x1b[2J\x9b\r\u202e\nb'
    const escaped = String.raw`a\u001b[2J\u009b\u000d\u202e`
    const stdout = Object.assign(new PassThrough({ encoding: 'utf8' }), { isTTY: true })
    const cli = { env: {}, stdin: stdout, stdout, stderr: stdout, signal: new AbortController().signal }
    const output = new Output(cli, {})
    output.reply({ data: text })
    assert.equal(stdout.read(), `${escaped}\nb\n`)
    output.line(null, text)
    assert.equal(stdout.read(), `${escaped}\\u000ab\n`)
    assert.equal(table(['NAME'], [[text]]), `NAME\n${escaped}\\u000ab`)
    new Output(cli, { json: true }).value(text, '')
    const json = stdout.read()
    assert.match(json, /^[ -~]+\n$/)
    assert.equal(JSON.parse(json), text)
    assert.equal((await echo(text, '--text')).stdout, `${text}\n`)
  })
})
