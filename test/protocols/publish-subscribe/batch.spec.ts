import assert from 'node:assert/strict'
import fc from 'fast-check'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { Head } from '../../../protocols/envelope/header/head.ts'
import { Flag } from '../../../protocols/envelope/header/header-layout.ts'
import {
  BatchWriter,
  convertBatch,
  expansionOf,
  messagesOf,
  readBatch,
  SAME_STAMP
} from '../../../protocols/publish-subscribe/batch.ts'
import { addPieces, joinPieces } from '../../../protocols/publish-subscribe/compact-frame.ts'
import { HEAD_SLOTS, MAX_BATCH_EXPANSION } from '../../../protocols/publish-subscribe/constants.ts'
import type { HeadTable } from '../../../protocols/publish-subscribe/head-slots.ts'

const headBytes = (name: number, size = 280): Uint8Array =>
  new ByteWriter()
    .number(1)
    .number(0)
    .bytes(Buffer.alloc(size, `${name};`))
    .finish()
const whole = (name: number, rest: Uint8Array, size?: number): Uint8Array =>
  Uint8Array.of(...headBytes(name, size), ...rest)
const REST = Uint8Array.of(1, 2, 3)

function read(batch: Uint8Array, heads?: HeadTable): [string, Uint8Array, Uint8Array][] {
  const messages: [string, Uint8Array, Uint8Array][] = []
  readBatch(batch, (...message) => messages.push(message), heads)
  return messages
}

describe('compact batches', () => {
  it('carry any messages unchanged, and convert to the plain form', () => {
    const rest = fc.uint8Array({ maxLength: 40 })
    const message = fc.oneof(
      rest,
      fc.tuple(fc.nat(3), rest, fc.constantFrom(5, 280, 2_048, 2_049)).map((parts) => whole(...parts))
    )
    const stamp = fc.constantFrom(new Uint8Array(0), SAME_STAMP, Uint8Array.of(1), Uint8Array.of(0x7f, 2))
    fc.assert(
      fc.property(fc.array(fc.tuple(fc.constantFrom('a', 'b.c'), message, stamp)), (messages) => {
        const [compact, plain] = [new BatchWriter({ compact: true }), new BatchWriter()]
        for (const one of messages) for (const writer of [compact, plain]) writer.add(...one)
        assert.deepEqual(read(compact.finish()), messages)
        assert.deepEqual(convertBatch(compact.finish(), { compact: false }), plain.finish())
      })
    )
  })

  it('carry a message whose head has an empty attribute set', () => {
    const message = Uint8Array.of(Flag.define, 0, 0, 7)
    const writer = new BatchWriter({ compact: true })
    writer.add('topic', message)
    assert.deepEqual(messagesOf(writer.finish()), [{ topic: 'topic', bytes: message }])
  })

  it('write each head once, and count it in the length of every message', () => {
    const writer = new BatchWriter({ compact: true })
    for (let i = 0; i < 100; i++) writer.add('a', whole(i % 2, REST))
    assert.ok(writer.finish().length < 2 * 290 + 100 * 8)
    assert.ok(writer.length > 100 * 287)
    assert.equal(expansionOf(writer.finish()), 100 * 284)
  })

  it('stay readable with more heads than slots, and beyond the limit on expansion [slow]', () => {
    for (const [names, size] of [
      [2 * HEAD_SLOTS, 20],
      [1, 2_000]
    ] as const) {
      const writer = new BatchWriter({ compact: true })
      const messages = Array.from({ length: 600 }, (_, i) => ({ topic: 'a', bytes: whole(i % names, REST, size) }))
      for (let round = 0; round < 2; round++) {
        for (const { topic, bytes } of messages) writer.add(topic, bytes)
        assert.deepEqual(messagesOf(writer.take()), messages)
      }
    }
  })

  it('define a head once per link, and again after it has lost its slot', () => {
    const writer = new BatchWriter({ compact: true })
    const heads = Array.from({ length: HEAD_SLOTS + 1 }, (_, i) => new Head(headBytes(i)))
    const [known, received]: [HeadTable, HeadTable] = [[], []]
    const send = (name: number): number => {
      writer.add('a', REST, undefined, heads[name])
      const batch = Buffer.concat([writer.startFor(known), writer.messages()])
      writer.sentTo(known)
      writer.clear()
      assert.deepEqual(read(batch, received)[0]![1], whole(name, REST))
      return batch.length
    }
    assert.deepEqual([send(0), send(0)], [299, 12])
    for (let name = 1; name <= HEAD_SLOTS; name++) send(name)
    assert.deepEqual([send(0), send(0)], [299, 12])
  })

  it('are refused if they expand by another amount than they declare, or by too much', () => {
    const batch = (expansion: number, references: number, slot = 0, head = headBytes(0)): Uint8Array => {
      const writer = new ByteWriter().number(0).number(expansion).number(1).number(0).bytes(head)
      for (let i = 0; i < references; i++)
        writer
          .text('a')
          .number(0)
          .number(slot + 1)
          .bytes(REST)
      return writer.finish()
    }
    assert.equal(read(batch(2 * 284, 2)).length, 2)
    const tooMany = Math.ceil(MAX_BATCH_EXPANSION / 284)
    for (const bad of [
      batch(284, 2),
      batch(3 * 284, 2),
      batch(tooMany * 284, tooMany),
      batch(284, 1, 1),
      batch(3, 1, 0, REST)
    ])
      assert.throws(() => read(bad), { code: 'ERR_MALFORMED' })
  })
})

describe('compact frames', () => {
  it('restore any body, also if its data looks like heads', () => {
    const key = Buffer.from('\x81\xa6source', 'latin1')
    const head = Buffer.concat([Uint8Array.of(1, 0, 0x88, 1), key, Buffer.alloc(128)])
    const part = fc.oneof(fc.uint8Array({ maxLength: 9 }), fc.constantFrom(head, key, head.subarray(0, 20)))
    fc.assert(
      fc.property(fc.array(part), (parts) => {
        const body = new Uint8Array(Buffer.concat(parts))
        const writer = new BatchWriter({ compact: true })
        addPieces(writer, body)
        assert.deepEqual(joinPieces(writer.finish()), body)
      })
    )
    const writer = new BatchWriter({ compact: true })
    addPieces(writer, Buffer.concat([REST, head, REST, head, head]))
    assert.equal(writer.expansion, 3 * head.length)
  })
})
