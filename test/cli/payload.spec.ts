import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { payload } from '../../src/cli/payload.ts'

async function read(argument: string | undefined, flags = {}, input: string | Buffer = '') {
  const decode = await payload(argument, Readable.from([Buffer.from(input)]), flags)
  return decode({ call: async () => 2 ** 20 })
}

const piped = (input: string | Buffer, flags = {}) => read('-', flags, input)

describe('CLI payloads', () => {
  it('are JSON', async () => {
    for (const value of [{ from: 'SEA' }, 'two words', 3, true, null]) {
      assert.deepEqual(await read(JSON.stringify(value)), value)
      assert.deepEqual(await piped(`${JSON.stringify(value)}\r\n`), value)
    }
  })

  it('need no quotes around an argument of one word', async () => {
    for (const word of ['ping', 'order-7', 'café', 'nullable']) assert.equal(await read(word), word)
  })

  it('are refused with the position and the remedy if they are not JSON', async () => {
    const refusal = { code: 'ERR_USAGE', message: /not valid JSON at line \d+, column \d+.*add --text/ }
    const broken = ['// job\n{"a":1}', '```json\n{"a":1}\n```', '{from:SEA}', `'{"a":1}'`, '{"a":1}\n{"a":2}', '007']
    for (const text of [...broken, 'the disk is full', 'job.json']) {
      await assert.rejects(read(text), refusal)
      await assert.rejects(piped(text), refusal)
    }
    await assert.rejects(piped('ping'), refusal)
    await assert.rejects(piped('\n'), { code: 'ERR_USAGE', message: /is empty/ })
    for (const text of ['12e45678', '{"a":[-1e999]}']) await assert.rejects(read(text), /number is too large/)
  })

  it('are a string with --text and bytes with --bytes, whatever they look like', async () => {
    for (const text of ['{"a":1}', '3', 'true', 'two\r\nlines\n', '']) {
      assert.equal(await read(text, { text: true }), text)
      assert.equal(await piped(text, { text: true }), text)
      assert.deepEqual(await piped(text, { bytes: true }), Buffer.from(text))
    }
    await assert.rejects(read(undefined, { text: true }), { code: 'ERR_USAGE', message: /pass -/ })
    await assert.rejects(read('caf\ufffd', { bytes: true }), { code: 'ERR_USAGE', message: /@file/ })
  })

  it('are decoded as their byte order mark says, and otherwise as UTF-8', async () => {
    const marked = '\ufeff"é"'
    for (const bytes of [
      Buffer.from(marked),
      Buffer.from(marked, 'utf16le'),
      Buffer.from(marked, 'utf16le').swap16()
    ]) {
      assert.equal(await piped(bytes), 'é')
      assert.equal(await piped(bytes, { text: true }), '"é"')
    }
    for (const flags of [{}, { text: true }])
      await assert.rejects(piped(Buffer.from('"é"', 'latin1'), flags), { code: 'ERR_USAGE', message: /UTF-8.*--bytes/ })
  })

  it("are checked against the node's limit if they are long JSON, wherever the tokens fall [slow]", async () => {
    for (let spaces = 0; spaces < 32; spaces++) {
      const text = `[${' '.repeat(spaces)}${'{"a":false,"b":"\\u00e9"},\n-1e-5,'.repeat(20_000)}`
      await assert.rejects(read(text), { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ })
    }
    const numbers = new Array(50_000).fill(1)
    assert.deepEqual(await read(JSON.stringify(numbers)), numbers)
  })

  it('are not limited if they are long text with many brackets', async () => {
    for (const line of ['{"level":1}\n', '[12:00] [ready\n', 'a {} b\n']) {
      const text = line.repeat(100_000)
      assert.ok((await read(text, { text: true })) === text)
    }
  })
})
