import assert from 'node:assert/strict'
import { PassThrough, Readable } from 'node:stream'
import { Output } from '../../src/cli/output.ts'
import { payload } from '../../src/cli/payload.ts'

async function taken(argument: string, json = false): Promise<{ data: unknown; said: string }> {
  const [stdout, stderr] = [new PassThrough(), new PassThrough()]
  const cli = { env: {}, stdin: Readable.from([]), stdout, stderr, signal: new AbortController().signal }
  const data = await payload(argument, cli.stdin, new Output(cli, { json }))
  return { data, said: String(stderr.read() ?? '') }
}

describe('CLI payloads', () => {
  it('parse as JSON and fall back to text', async () => {
    assert.deepEqual(await taken('{"from":"SEA"}'), { data: { from: 'SEA' }, said: '' })
    assert.deepEqual(await taken('[urgent] the disk is full'), { data: '[urgent] the disk is full', said: '' })
  })

  it('warn about text that looks like broken JSON', async () => {
    const { data, said } = await taken('{from:SEA}')
    assert.equal(data, '{from:SEA}')
    assert.match(said, /^sent as text because the text is not valid JSON at line 1, column 2/)
    assert.equal((await taken('{from:SEA}', true)).said, '')
  })
})
