import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import fc from 'fast-check'
import { encodeData } from '../../../protocols/envelope/data.ts'
import { HeaderDecoder } from '../../../protocols/envelope/header/header-decoder.ts'
import { HeaderEncoder } from '../../../protocols/envelope/header/header-encoder.ts'
import { DataCode, type Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import { IdSource } from '../../../protocols/envelope/message/id.ts'
import { decodeProof, encodeProof, signedBy, signingInput } from '../../../protocols/proof/codec.ts'
import { leafOf, leafOfMessage, statementOf } from '../../../protocols/proof/leaf.ts'
import { branchOf, rootOf } from '../../../protocols/proof/tree.ts'

const sender = {
  source: 'phoenix://peer/planner',
  type: 'plan.made',
  routing: { target: 'worker', priority: 'normal' },
  qos: undefined,
  security: { signed: true },
  lineage: new IdSource(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8)).lineage
} as const

const time = fc.constantFrom(undefined, '2026-01-01T00:00:00.000Z', '2026-01-01T00:00:00Z')
const extra = fc.record(
  { key: fc.string(), hops: fc.nat(9), deadline: fc.nat() },
  { requiredKeys: [], noNullPrototype: true }
)
const outgoing: fc.Arbitrary<Outgoing> = fc
  .record({
    id: fc.option(fc.string({ minLength: 1, maxLength: 90 }), { nil: undefined }),
    ms: fc.integer({ min: 0, max: 4e12 }),
    counter: fc.integer({ min: 0, max: 2 ** 32 - 1 }),
    time,
    extra: fc.option(extra, { nil: undefined }),
    data: fc.oneof(fc.uint8Array(), fc.constant(new Uint8Array(9_000)))
  })
  .map((own) => ({ ...own, time: own.id === undefined ? own.time : (own.time ?? '2026-01-01T00:00:00.000Z') }))
  .map((own) => ({ ...own, attributes: sender, trace: undefined, code: DataCode.bytes }))

describe('a message proof', () => {
  it('has the same statement at both ends of a link [slow]', () => {
    fc.assert(
      fc.property(outgoing, (message) => {
        const encoder = new HeaderEncoder()
        const decoder = new HeaderDecoder()
        const out = Buffer.alloc(encoder.measure(message))
        const read = decoder.read(new Uint8Array(out.subarray(0, encoder.write(out, 0, message))))
        assert.deepEqual(leafOfMessage(read.outgoing()), leafOfMessage(message))
        assert.deepEqual(leafOf(statementOf(read.outgoing())), leafOfMessage(message))
      }),
      { numRuns: 500 }
    )
  })

  it('depends on type, id, time, key and data, but not on hops', () => {
    const data = encodeData({ total: 1 }, 'messagepack')
    const base = { attributes: sender, ms: 1_000, counter: 1, time: undefined, trace: undefined, code: 2, data }
    const message: Outgoing = { ...base, id: undefined, extra: undefined }
    const others: Partial<Outgoing>[] = [
      { attributes: { ...sender, type: 'plan.dropped' } },
      { attributes: { ...sender, source: 'phoenix://peer/other' } },
      { ms: 1_001 },
      { counter: 2 },
      { id: 'x' },
      { time: '2026-01-01T00:00:00.000Z' },
      { extra: { key: 'k' } },
      { code: 3 },
      { data: encodeData({ total: 2 }, 'messagepack') }
    ]
    const leaves = [message, ...others.map((other) => ({ ...message, ...other }))].map((one) =>
      leafOfMessage(one).toString('hex')
    )
    assert.equal(new Set(leaves).size, leaves.length)
    assert.deepEqual(leafOfMessage({ ...message, extra: { hops: 3 } }), leafOfMessage(message))
  })

  it('reconstructs the signed bytes with embedded or separate data', () => {
    const messages = fc.sample(outgoing, 40)
    const leaves = Buffer.concat(messages.map(leafOfMessage))
    const context = randomBytes(20)
    const signed = signingInput(rootOf(leaves), context)
    messages.forEach((message, index) => {
      const proof = {
        certificate: randomBytes(99),
        context,
        signature: randomBytes(64),
        size: messages.length,
        index,
        branch: branchOf(leaves, index),
        statement: statementOf(message)
      }
      for (const read of [decodeProof(encodeProof(proof)), decodeProof(encodeProof(proof, true), message.data)]) {
        assert.deepEqual(signedBy(read), signed)
      }
      const other = { ...proof, statement: { ...proof.statement, data: randomBytes(8) } }
      assert.notDeepEqual(signedBy(other), signed)
    })
    assert.throws(() => decodeProof(randomBytes(30)), { code: 'ERR_MALFORMED' })
  })
})
