import assert from 'node:assert/strict'
import * as b from '../../../protocols/envelope/control/binary-fields.ts'
import { codecOf, frameCodecOf } from '../../../protocols/envelope/control/field-codecs.ts'
import * as f from '../../../protocols/envelope/control/fields.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'

const MALFORMED = { code: 'ERR_MALFORMED' }

describe('protocols/envelope: fields', () => {
  const item = f.struct({ key: f.name(4), state: f.indexed(['idle', 'busy']), note: f.orNil(f.string) })
  const frames = frameCodecOf('test', { put: 16 }, { put: f.struct({ items: f.list(item, 2) }) }, { maxBytes: 32 })

  it('writes a struct as an array in the order of its table', () => {
    const message = { kind: 'put', items: [{ note: undefined, state: 'busy', key: 'a' }] } as const
    const body = frames.encode(message)
    assert.deepEqual(unpack(body), [[['a', 1, null]]])
    assert.deepEqual(frames.decode(16, body), message)
  })

  it('reports the path of a field that is out of bounds', () => {
    const valid = ['a', 0, null]
    for (const [items, path] of [
      [[valid, ['ééé', 0, null]], 'items.1.key'],
      [[['', 0, null]], 'items.0.key'],
      [[['a', 2, null]], 'items.0.state'],
      [[['a', 0, undefined]], 'items.0.note'],
      [[[...valid, 1]], 'items.0'],
      [[valid, valid, valid], 'items']
    ]) {
      assert.throws(() => frames.decode(16, pack([items])), { ...MALFORMED, details: { path } })
    }
  })

  it('refuses an unknown kind and a long frame', () => {
    assert.throws(() => frames.decode(17, pack([[]])), { code: 'ERR_PROTOCOL' })
    assert.throws(() => frames.decode(16, pack([[['a', 0, 'x'.repeat(32)]]])), MALFORMED)
  })

  it('drops the unknown members of a map, and the invalid ones that are lenient', () => {
    const table = f.map({ id: f.count, zone: f.optional(f.string), hint: f.lenient(f.flag) })
    assert.deepEqual(table.decode({ id: 1, hint: 'yes', later: true }), { id: 1 })
    assert.deepEqual(f.passthrough(table).decode({ id: 1, later: true }), { id: 1, later: true })
    assert.throws(() => table.decode({ id: 1, zone: null }), MALFORMED)
  })

  it('copies only the bytes that outlive their frame', () => {
    const codec = codecOf('test', f.tuple(f.bytes(), f.copiedBytes(1)))
    const body = codec.encode([Uint8Array.of(1), Uint8Array.of(2)])
    const decoded = codec.decode(body)
    body.fill(0)
    assert.deepEqual(decoded, [Uint8Array.of(0), Uint8Array.of(2)])
  })
})

describe('protocols/envelope: binary fields', () => {
  const change = b.variant({ clear: b.struct({}), set: b.struct({ key: b.name(2), value: b.optional(b.count) }) })
  const changes = b.list(change, 2)

  it('writes counts, tags and values as varints', () => {
    const value = [{ kind: 'clear' }, { kind: 'set', key: 'a', value: 128 }] as const
    const bytes = b.codecOf(changes).encode(value)
    assert.deepEqual([...bytes], [2, 0, 1, 1, 97, 1, 0x80, 1])
    assert.deepEqual(b.codecOf(changes).decode(bytes), value)
  })

  it('refuses long lists, unknown tags, empty names and truncation', () => {
    for (const bytes of [
      [3, 0, 0, 0],
      [1, 2],
      [1, 1, 0, 0],
      [2, 0]
    ]) {
      assert.throws(() => b.codecOf(changes).decode(Uint8Array.from(bytes)), MALFORMED)
    }
  })

  it('refuses trailing bytes unless they are ignored', () => {
    assert.throws(() => b.codecOf(changes).decode(Uint8Array.of(0, 9)), MALFORMED)
    assert.deepEqual(b.codecOf(changes, 'ignored').decode(Uint8Array.of(0, 9)), [])
  })
})
