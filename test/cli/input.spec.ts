import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { parseDuration, parseSize } from '../../src/base/units.ts'
import { Output, table } from '../../src/cli/output.ts'
import { openControlSocket } from '../../src/cli/serve.ts'
import { readSettings } from '../../src/cli/settings/settings.ts'
import { createNode, type Node } from '../../src/index.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { node as schema } from '../../src/node/config/schema.ts'
import { settingsIn } from '../../src/node/config/shape.ts'
import { unitOf } from '../../src/node/config/values.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

describe('input as people write it', () => {
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  let control: Awaited<ReturnType<typeof openControlSocket>>
  let node: Node
  let received: unknown
  const file = async (name: string, content: string | Uint8Array): Promise<string> => {
    await writeFile(join(folder.path, name), content)
    return join(folder.path, name)
  }
  const echo = (data: string) =>
    within(['request', 'echo', data, '--type', 'echo', '--timeout', '1m', '--data', folder.path])
  const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le')

  before(async () => {
    folder = await temporaryFolder()
    control = await openControlSocket(folder.path)
    node = await createNode()
    control.answer(node)
    await node.agent('echo', { handle: { echo: ({ data }) => (received = data) } })
  })
  after(async () => {
    await control.close()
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

  it('rejects an empty variable that would turn off access control', async () => {
    for (const variable of ['PHOENIX_PRIVATE_NETWORK', 'PHOENIX_AUTHORITY', 'PHOENIX_OBSERVABILITY_TOKEN']) {
      await assert.rejects(readSettings({}, { PHOENIX_CONFIG: '', [variable]: '' }), new RegExp(variable))
    }
  })

  it('carries 64-bit integers and binary files through the control socket', async () => {
    const { stdout } = await echo(`@${await file('job.json', utf16('{"id":1234567890123456800,"op":{"$set":1}}'))}`)
    assert.deepEqual(received, { id: 1234567890123456800n, op: { $set: 1 } })
    assert.match(stdout, /"id": 1234567890123456800,/)
    await echo(`@${await file('image.png', Uint8Array.of(0x89, 0x50))}`)
    assert.deepEqual(received, Uint8Array.of(0x89, 0x50))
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
    assert.equal((await echo(text)).stdout, `${text}\n`)
  })
})
