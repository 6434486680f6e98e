import assert from 'node:assert/strict'
import fc from 'fast-check'
import {
  decodeAnswers,
  decodeCalls,
  decodeCancel,
  encodeAnswers,
  encodeCalls,
  encodeCancel
} from '../../../protocols/consensus/codec.ts'
import { MAX_BATCH, Op } from '../../../protocols/consensus/constants.ts'
import type { Answer, Call, CallBody } from '../../../protocols/consensus/messages.ts'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'

const bytes = fc.uint8Array({ maxLength: 40 })
const number = fc.maxSafeNat()
const part = fc.string({ maxLength: 16 })
const peer = fc.string({ maxLength: 30 })
const peers = fc.array(peer, { maxLength: 5 })

const bodies: fc.Arbitrary<CallBody> = fc.oneof(
  fc.record({ op: fc.constant('propose'), command: bytes }),
  fc.constant<CallBody>({ op: 'index' }),
  fc.record({ op: fc.constant('read'), least: fc.option(number, { nil: undefined }), part, question: bytes }),
  fc.record({ op: fc.constant('await'), part, question: bytes, known: bytes }),
  fc.record({ op: fc.constant('follow'), from: number, bytes: number, part }),
  fc.record({ op: fc.constant('change'), voters: peers, learners: peers }),
  fc.record({ op: fc.constant('transfer'), to: fc.option(peer, { nil: undefined }) }),
  fc.constant<CallBody>({ op: 'snapshot' })
)

const calls: fc.Arbitrary<Call[]> = fc.array(
  fc.tuple(number, bodies).map(([id, body]) => ({ ...body, id })),
  { maxLength: 5 }
)

const answers: fc.Arbitrary<Answer[]> = fc.array(
  fc.oneof(
    fc.record({ id: number, index: number, term: number, value: bytes, rest: number }),
    fc.record({
      id: number,
      code: part,
      message: fc.string({ maxLength: 100 }),
      leader: fc.option(peer, { nil: undefined }),
      members: fc.option(peers, { nil: undefined })
    })
  ),
  { maxLength: 5 }
)

/** fast-check's records have no prototype. */
function plain<T>(value: T): T {
  return structuredClone(value)
}

/** Writes numbers and strings in the order given. */
function frame(...fields: (number | string)[]): Uint8Array {
  const out = new ByteWriter()
  for (const field of fields) typeof field === 'number' ? out.number(field) : out.text(field)
  return out.finish()
}

function refusalOf(decode: () => unknown): string {
  try {
    decode()
    return 'taken'
  } catch (error) {
    return (error as { code: string }).code
  }
}

describe('protocols/consensus', () => {
  it('round-trips every message', () => {
    fc.assert(
      fc.property(fc.string({ minLength: 1, maxLength: 60 }), calls, answers, (group, drawn, given) => {
        assert.deepEqual(decodeCalls(encodeCalls({ group, calls: drawn })), { group, calls: plain(drawn) })
        assert.deepEqual(decodeAnswers(encodeAnswers(given)), plain(given))
      })
    )
    fc.assert(fc.property(fc.array(number), (ids) => assert.deepEqual(decodeCancel(encodeCancel(ids)), ids)))
  })

  it('rejects invalid bytes with an error code', () => {
    const frames = fc.oneof(
      calls.map((drawn) => encodeCalls({ group: 'g', calls: drawn })),
      answers.map(encodeAnswers)
    )
    const damaged = fc
      .tuple(frames, fc.nat(), fc.nat(255))
      .map(([frame, at, byte]) => frame.with(at % frame.length, byte))
    const noise = fc.oneof(fc.uint8Array({ maxLength: 60 }), damaged)
    const codes = new Set(['taken', 'ERR_MALFORMED', 'ERR_PROTOCOL'])
    fc.assert(
      fc.property(noise, (body) => {
        for (const decode of [decodeCalls, decodeAnswers, decodeCancel])
          assert(codes.has(refusalOf(() => decode(body))))
      })
    )
  })

  it('enforces its limits', () => {
    const call = (...fields: (number | string)[]) => frame('group', 1, 1, ...fields)
    assert.deepEqual(decodeCalls(call(Op.read, 1, 5, 'part', '')).calls, [
      { op: 'read', id: 1, least: 5, part: 'part', question: new Uint8Array() }
    ])
    const cases: Record<string, Uint8Array> = {
      'no group': frame('', 0),
      'a long name': frame('x'.repeat(256), 0),
      'a name that is not UTF-8': Uint8Array.of(1, 0xff, 0),
      'too many calls': frame('group', MAX_BATCH + 1, ...Array(2 * (MAX_BATCH + 1)).fill(Op.index)),
      'an argument too many': call(Op.index, 1),
      'an argument too few': call(Op.read, 0, 'part'),
      'a command beyond the end': call(Op.propose, 9, 1),
      'a flag of 2': call(Op.read, 2, 5, 'part', ''),
      'a long part': call(Op.read, 0, 'x'.repeat(65), ''),
      'too many voters': call(Op.change, 65, ...Array(65).fill('peer'), 0),
      'a long peer': call(Op.transfer, 1, 'x'.repeat(200))
    }
    for (const [what, body] of Object.entries(cases)) {
      assert.equal(
        refusalOf(() => decodeCalls(body)),
        'ERR_MALFORMED',
        what
      )
    }
    assert.equal(
      refusalOf(() => decodeCalls(call(99))),
      'ERR_PROTOCOL'
    )
    for (const answer of [
      [0, 1, 2, 3],
      [1, 1, 'CODE', 'text', 0],
      [1, 1, 'CODE', 'x'.repeat(4_097), 0, 0],
      [0, 1, 2, 3, 0, 'value', 0],
      [2, 1, 2, 3, 0, 'value']
    ]) {
      assert.equal(
        refusalOf(() => decodeAnswers(frame(1, ...answer))),
        'ERR_MALFORMED'
      )
    }
  })
})
