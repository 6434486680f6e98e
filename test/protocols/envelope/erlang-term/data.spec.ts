import assert from 'node:assert/strict'
import { deflateSync } from 'node:zlib'
import fc from 'fast-check'
import { decode, encode } from '../../../../protocols/envelope/codec.ts'
import { decodeData, encodeData } from '../../../../protocols/envelope/data.ts'
import { decodeTerm, encodeTerm } from '../../../../protocols/envelope/erlang-term/codec.ts'
import {
  Atom,
  BitString,
  ImproperList,
  Pid,
  Reference,
  type Term,
  Tuple
} from '../../../../protocols/envelope/erlang-term/terms.ts'
import { createMessage } from '../../../../protocols/envelope/message/create.ts'
import { data, message } from '../arbitraries.ts'

const read = (term: Term) => decodeData(encodeTerm(term), 'erlang-term')
const bytes = (hex: string) => Buffer.from(hex.replaceAll(' ', ''), 'hex')

function refuses(hex: string, why: string): void {
  assert.throws(() => decodeData(bytes(hex), 'erlang-term'), { code: 'ERR_MALFORMED' }, why)
  assert.throws(() => decodeTerm(bytes(hex)), { code: 'ERR_MALFORMED' }, why)
}

describe('envelope: Erlang terms', () => {
  it('round-trip any message [slow]', () => {
    fc.assert(
      fc.property(message, (value) => {
        if (!isWellFormed(value)) return
        assert.deepStrictEqual(decode(encode(value, 'erlang-term'), 'erlang-term'), value)
      }),
      { numRuns: 500 }
    )
  })

  it('are valid for any data [slow]', () => {
    fc.assert(
      fc.property(data, (value) => {
        if (isWellFormed(value)) decodeTerm(encodeData(value, 'erlang-term'))
      }),
      { numRuns: 1_000 }
    )
  })

  it('from Erlang map to the closest JavaScript value', () => {
    const atom = new Atom('ok')
    assert.deepStrictEqual(read(new Tuple([atom, 5, 2n ** 60n, new Atom('null')])), ['ok', 5, 2n ** 60n, null])
    assert.deepStrictEqual(read([104, 105]), [104, 105])
    const beyond = 8.64e15 + 1
    assert.deepStrictEqual(read(new Tuple([new Atom('$date'), beyond])), ['$date', beyond], 'no Date reaches so far')
    assert.deepStrictEqual(
      read(
        new Map<Term, Term>([
          [atom, 'a'],
          ['text', true]
        ])
      ),
      { ok: 'a', text: true }
    )
    const mixed = new Map<Term, Term>([
      [atom, 1],
      [7, 2],
      [new Uint8Array([0xff]), 3],
      [new Atom('b'), 4]
    ])
    assert.deepStrictEqual(
      read(mixed),
      new Map<unknown, unknown>([
        ['ok', 1],
        [7, 2],
        [new Uint8Array([0xff]), 3],
        ['b', 4]
      ])
    )
    assert.deepStrictEqual(read(new Uint8Array([1, 0xff])), new Uint8Array([1, 0xff]))
    assert.deepStrictEqual(read(new Tuple([new Atom('$bytes'), 'abc'])), new Uint8Array([97, 98, 99]))
    assert.deepStrictEqual(read(new Tuple([new Atom('$set'), 'x'])), ['$set', 'x'])
    assert.deepStrictEqual(read(new Tuple([new Atom('$gen_call'), []])), ['$gen_call', []])
    assert.deepStrictEqual(read(new Pid('shop@host.example', 85, 0, 7)), { $pid: '<shop@host.example.85.0.7>' })
  })

  it('without an equivalent stay opaque at any depth', () => {
    const odd = [
      new Reference('a@b', 1, [1, 2, 3]),
      new BitString(new Uint8Array([0x80]), 1),
      new ImproperList([1, 2], 3)
    ]
    const items = read([1, ...odd, 2]) as { $term: Uint8Array }[]
    assert.deepEqual([items[0], items[4]], [1, 2])
    assert.deepEqual(
      items.slice(1, 4).map(({ $term }) => decodeTerm($term)),
      odd
    )
  })

  it('written by Erlang decode as a message', () => {
    const { id, source, type, time } = createMessage(1)
    const attributes = { specversion: '1.0', id, source, type, time, data: new Tuple([new Atom('ok'), 'text']) }
    const map = new Map(Object.entries(attributes).map(([name, value]) => [new Atom(name), value] as [Term, Term]))
    const given = encodeTerm(map, { compressed: 6 })
    assert.equal(given[1], 80)
    assert.deepEqual(decode(given, 'erlang-term').data, ['ok', 'text'])
  })

  it('rejects hostile terms', () => {
    refuses('', 'nothing')
    refuses('82 6a', 'another version')
    refuses('83', 'no term')
    refuses('83 6a 6a', 'two terms')
    refuses('83 6c ffffffff 6a', 'a list of four billion')
    refuses('83 74 ffffffff', 'a map of four billion')
    refuses('83 69 ffffffff', 'a tuple of four billion')
    refuses('83 6d ffffffff 00', 'a binary of four gigabytes')
    refuses('83 6f ffffffff 00 01', 'an integer of four gigabytes')
    refuses('83 46 7ff8000000000000', 'no number')
    refuses('83 46 7ff0000000000000', 'infinity')
    refuses('83 77 01 ff', 'an atom that is not UTF-8')
    refuses('83 76 0100' + '61'.repeat(256), 'an atom of 256 characters')
    refuses('83 64 0100' + 'e9'.repeat(256), 'an atom of 256 characters in Latin-1')
    refuses('83 52 00', 'an atom by its number, where there are none')
    refuses('83 4d 00000001 09 00', 'a byte of nine bits')
    refuses('83 5a 0006 770161 00000001' + '00'.repeat(24), 'a reference of six words')
    refuses('83 ff', 'a tag of nothing')
    refuses('83' + '6c00000001'.repeat(387) + '6a'.repeat(388), 'too many levels')
    refuses('83' + '6801'.repeat(1_000_000) + '6a', 'a million levels')
  })

  it('are rejected if they decompress beyond the limit or the declared size [slow]', () => {
    const bomb = (says: number, holds: number) => {
      const folded = deflateSync(
        Buffer.concat([bytes('6d'), bytes((holds - 5).toString(16).padStart(8, '0')), Buffer.alloc(holds - 5)])
      )
      return Buffer.concat([bytes('8350'), bytes(says.toString(16).padStart(8, '0')), folded]).toString('hex')
    }
    assert.equal((decodeData(bytes(bomb(5_000, 5_000)), 'erlang-term') as string).length, 4_995)
    refuses(bomb(20 * 2 ** 20, 20 * 2 ** 20), 'too large')
    refuses(bomb(1_000, 20 * 2 ** 20), 'larger than declared')
    refuses(bomb(6_000, 5_000), 'smaller than declared')
    refuses(bomb(5_000, 5_000) + '00', 'something behind it')
    refuses('83 50 00000002 ffff', 'nothing that was folded')
  })
})

/** Whether all text in `value` is valid in UTF-8, as a term requires. */
function isWellFormed(value: unknown): boolean {
  try {
    encodeData(value, 'messagepack')
    return true
  } catch {
    return false
  }
}
