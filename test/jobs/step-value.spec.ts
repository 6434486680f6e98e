import assert from 'node:assert/strict'
import { PassThrough, Readable, Writable } from 'node:stream'
import { runInNewContext } from 'node:vm'
import { generateText, streamText } from 'ai'
import { MockLanguageModelV4 } from 'ai/test'
import fc from 'fast-check'
import { readDataCopy } from '../../protocols/envelope/header/read-data.ts'
import type { Payload } from '../../protocols/envelope/message/message.ts'
import { encodeValue } from '../../src/jobs/values.ts'
import { decodeStepValue, encodeStepValue } from '../../src/jobs/worker/step-value.ts'

const WHAT = 'value of step "x"'
const LIMIT = 2 ** 20

const encode = (value: unknown) => encodeStepValue(value, WHAT, LIMIT)

function stored(given: unknown): Payload {
  const { value, byteTypes } = encode(given)
  return decodeStepValue(value, byteTypes)
}

function assertRefused(value: unknown, path: string, message = /./): void {
  const details = { path: WHAT + path, format: 'MessagePack' }
  assert.throws(() => encode(value), { code: 'ERR_UNREPRESENTABLE', details, message })
}

class Box {
  constructor(fields: object) {
    Object.assign(this, fields)
  }
}

describe('the value of a step', () => {
  it('survives a round trip, alone and within an instance', () => {
    const bytes = fc.uint8Array({ maxLength: 4 })
    const values = [
      fc.string({ unit: 'grapheme' }),
      fc.double(),
      fc.bigInt(),
      fc.constantFrom(undefined, null, true),
      fc.date({ noInvalidDate: true }),
      bytes,
      bytes.map((array) => Buffer.from(array)),
      bytes.map((array) => array.buffer),
      fc.float32Array({ maxLength: 2, noNaN: true })
    ]
    const key = fc.oneof(fc.string(), fc.constantFrom('__proto__', '$set', '1', '0', '_a'))
    fc.assert(
      fc.property(fc.anything({ values, key, withMap: true, withSet: true, maxDepth: 3, maxKeys: 4 }), (value) => {
        assert.deepEqual(stored(value), value)
        assert.deepEqual(stored(new Box({ value })), { value })
      }),
      { numRuns: 300 }
    )
  })

  it('is ordinary message data', () => {
    const plain = { n: 1, bytes: Uint8Array.of(1), memory: new ArrayBuffer(1) }
    assert.deepEqual(encode(plain), { value: encodeValue(plain, WHAT, LIMIT), byteTypes: undefined })
    const { value, byteTypes } = encode(new Box({ a: Uint8Array.of(1), b: Buffer.of(2), c: Buffer.of(3) }))
    assert.equal(byteTypes, 'UB')
    assert.deepEqual(readDataCopy(value.data, 0, value.code), {
      a: Uint8Array.of(1),
      b: Uint8Array.of(2),
      c: Uint8Array.of(3)
    })
  })

  it('shares no memory with the stored bytes', () => {
    const { value, byteTypes } = encode(Buffer.from('abc'))
    ;(decodeStepValue(value, byteTypes) as Buffer).fill(0)
    assert.equal(String(decodeStepValue(value, byteTypes)), 'abc')
  })

  it('keeps the byte types small, and every Buffer a Buffer [slow]', () => {
    const mixed = Array.from({ length: 40_000 }, (_, i) => (i % 2 === 0 ? Buffer.of(1) : Uint8Array.of(1)))
    const { value, byteTypes } = encode(mixed)
    assert.ok(byteTypes!.length <= 32_000)
    assert.ok((decodeStepValue(value, byteTypes) as unknown[]).every((item, i) => i % 2 === 1 || Buffer.isBuffer(item)))
  })

  it('repairs text that was cut inside an emoji', () => {
    const cut = 'a😀'.slice(0, 2)
    assert.equal(stored(cut), 'a\ufffd')
    assert.deepEqual(stored({ [cut]: new Map([[cut, [cut]]]) }), { 'a\ufffd': new Map([['a\ufffd', ['a\ufffd']]]) })
  })

  it('treats toJSON() and errors as a result does', () => {
    class Self {
      n = 1
      toJSON() {
        return this
      }
    }
    const error = Object.assign(new Error('no', { cause: new TypeError('why') }), { code: 7, secret: 's' })
    const given = [new URL('https://example.com/'), new Self(), { toJSON: () => 1 }, error]
    assert.deepEqual(encode(given).value, encodeValue(given, WHAT, LIMIT))
  })

  it('turns subclasses, holes and values of other realms into plain containers', () => {
    class Rows extends Array {}
    class Index extends Map {}
    class Tags extends Set {}
    const given = [Rows.of({ id: 1 }), new Index([[1, 2]] as never), new Tags([1]), new Array(2)]
    assert.deepEqual(stored(given), [[{ id: 1 }], new Map([[1, 2]]), new Set([1]), [undefined, undefined]])
    const foreign = runInNewContext('[{ a: new Uint8Array(0) }, new Date(1), new (class { b = new Set([1]) })()]')
    assert.deepEqual(stored(foreign), [{ a: new Uint8Array(0) }, new Date(1), { b: new Set([1]) }])
  })

  it("keeps an instance's fields and its usable getters", () => {
    class Base {
      get inherited() {
        return Buffer.from('b')
      }
    }
    class Reply extends Base {
      #text = 'hi'
      options = { retries: 1, onEnd() {} }
      close = () => {}
      get text() {
        return this.#text
      }
      get broken() {
        throw new Error('not available')
      }
      get self() {
        return this
      }
      get later() {
        return Promise.reject(new Error('never awaited'))
      }
    }
    assert.deepEqual(stored(new Reply()), { options: { retries: 1 }, text: 'hi', inherited: Buffer.from('b') })
    assert.deepEqual(stored(new Box({})), {})
  })

  it("leaves out an instance's unstorable internal fields", () => {
    const _types = new Box({ _types: { getTypeParser() {} }, text: {} })
    const result = new Box({ rows: [{ _id: 1 }], _parsers: [Number], _types, _socket: new PassThrough(), _count: 1 })
    assert.deepEqual(stored(result), { rows: [{ _id: 1 }], _count: 1 })
    assertRefused({ _parsers: [Number] }, '._parsers[0]')
  })

  it('leaves out getters that make instances without end, but follows those that end [slow]', () => {
    class Vector {
      x = 1
      get negated() {
        return new Vector()
      }
      get halves() {
        return [new Vector(), new Vector()]
      }
      get size() {
        return 1
      }
    }
    class Tree {
      #depth: number
      constructor(depth: number) {
        this.#depth = depth
      }
      get children() {
        return this.#depth === 0 ? [] : [new Tree(this.#depth - 1), new Tree(this.#depth - 1)]
      }
      get depth() {
        return this.#depth
      }
    }
    assert.deepEqual(stored(new Box({ at: [new Vector()] })), { at: [{ x: 1, size: 1 }] })
    assert.equal(stored(new Tree(3)).children[1].children[1].children[1].depth, 0)
    assert.deepEqual(stored(new Tree(40)), { depth: 40 })
  })

  it("keeps the text of the AI SDK's result, and refuses its stream", async () => {
    const usage = { inputTokens: { total: 2 }, outputTokens: { total: 3 } }
    const reply: Payload = { content: [{ type: 'text', text: 'Sencha.' }], finishReason: { unified: 'stop' }, usage }
    const doStream = async () => ({ stream: ReadableStream.from([{ type: 'finish', ...reply }]) as never })
    const model = new MockLanguageModelV4({ doGenerate: reply, doStream })
    const result = await generateText({ model, prompt: 'Which tea?' })
    const { text, steps, response, ...rest } = stored(result)
    assert.deepEqual([text, steps[0].text, rest.usage.totalTokens], ['Sencha.', 'Sencha.', 5])
    assert.deepEqual(response.messages, result.response.messages)
    const streaming = streamText({ model, prompt: 'Which tea?' })
    assert.throws(() => encode(streaming), { code: 'ERR_UNREPRESENTABLE' })
    await streaming.consumeStream()
  })

  it('is refused with its path if content would be lost', () => {
    class Opaque {
      read() {}
    }
    class Bag {
      get size() {
        return 1
      }
      *[Symbol.iterator]() {}
    }
    const lossy = [
      ...[new Response('a'), new Headers(), new Blob(['a']), new URLSearchParams('a=1'), new ReadableStream()],
      ...[Readable.from([]), new Writable(), (async function* () {})(), [1].values(), Promise.resolve(1)],
      ...[Object.assign(/a/, { note: 1 }), new WeakMap(), new Date(Number.NaN), Object(1), new Opaque(), new Bag()]
    ]
    for (const body of lossy) {
      assertRefused({ list: [{ body }] }, '.list[0].body')
      assertRefused(new Box({ body }), '.body')
    }
    assertRefused({ async *[Symbol.asyncIterator]() {} }, '', /an async iterable/)
    assertRefused(new Response('a'), '', /an instance of Response at value of step "x"\. Read its content inside/)
    assertRefused(new Map([[1, { reply() {} }]]), '[0].value.reply', /a function at .*\.reply\. Return only the data/)
    const cycle = new Box({})
    assertRefused(Object.assign(cycle, { 'a b': [cycle] }), '["a b"][0]', /a cycle/)
    assertRefused([{ toJSON: () => assert.fail() }], '[0]', /throws when it is read/)
  })

  it('is refused beyond the size limit [slow]', () => {
    for (const value of [Buffer.alloc(LIMIT + 1), new Box({ holes: new Array(2 ** 31) })]) {
      assert.throws(() => encode(value), { code: 'ERR_MESSAGE_TOO_LARGE', message: /step "x"/ })
    }
  })
})
