import assert from 'node:assert/strict'
import { PassThrough, Readable } from 'node:stream'
import { Output } from '../../src/cli/output.ts'
import { payload } from '../../src/cli/payload.ts'

async function taken(argument: string, json = false): Promise<{ data: unknown; warning: string }> {
  const [stdout, stderr] = [new PassThrough(), new PassThrough()]
  const cli = { env: {}, stdin: Readable.from([]), stdout, stderr, signal: new AbortController().signal }
  const read = await payload(argument, cli.stdin, new Output(cli, { json }))
  const data = await read({ call: async () => 2 ** 20 })
  return { data, warning: String(stderr.read() ?? '') }
}

describe('CLI payloads', () => {
  it('parse as JSON and fall back to text', async () => {
    assert.deepEqual(await taken('{"from":"SEA"}'), { data: { from: 'SEA' }, warning: '' })
    assert.deepEqual(await taken('[urgent] the disk is full'), { data: '[urgent] the disk is full', warning: '' })
  })

  it("are checked against the node's limit if they are long JSON, wherever the tokens fall [slow]", async () => {
    for (let spaces = 0; spaces < 32; spaces++) {
      const text = `[${' '.repeat(spaces)}${'{"a":false,"b":"\\u00e9"},\n-1e-5,'.repeat(20_000)}`
      await assert.rejects(taken(text), { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ })
    }
    const numbers = new Array(50_000).fill(1)
    assert.deepEqual((await taken(JSON.stringify(numbers))).data, numbers)
  })

  it('are not limited if they are long text with many brackets', async () => {
    for (const line of ['{"level":1}\n', '[12:00] [ready\n', 'a {} b\n']) {
      const text = line.repeat(100_000)
      assert.ok((await taken(text)).data === text)
    }
  })

  it('warn about text that looks like broken JSON', async () => {
    const { data, warning } = await taken('{from:SEA}')
    assert.equal(data, '{from:SEA}')
    assert.match(warning, /^sent as text because the text is not valid JSON at line 1, column 2/)
    assert.equal((await taken('{from:SEA}', true)).warning, '')
  })
})
