import assert from 'node:assert/strict'
import fc from 'fast-check'
import { readDelegation, writeDelegation } from '../../../protocols/delegation/codec.ts'
import type { Grant } from '../../../protocols/delegation/messages.ts'

const name = fc.string({ minLength: 1, maxLength: 40, unit: 'grapheme' }).filter((text) => text.isWellFormed())
const grant: fc.Arbitrary<Grant> = fc.record(
  {
    peer: name,
    agent: name,
    to: name,
    until: fc.maxSafeNat(),
    action: fc.constantFrom('request', 'send', 'publish', 'pipeline'),
    type: fc.option(name, { nil: undefined })
  },
  { noNullPrototype: true }
)
const sign = (input: Uint8Array): Uint8Array => Uint8Array.of(input.length & 255, input.at(-1)!)

describe('protocols/delegation', () => {
  it('round-trips a token and identifies each signer', () => {
    fc.assert(
      fc.property(name, name, fc.array(grant, { minLength: 1, maxLength: 4 }), (peer, agent, grants) => {
        let text: string | undefined
        for (const one of grants) text = writeDelegation({ peer, agent }, text, one, sign)
        const { from, grants: read, signed } = readDelegation(text!)
        assert.deepEqual({ from, read }, { from: { peer, agent }, read: grants })
        assert.deepEqual(
          signed.map(({ signer }) => signer),
          [peer, ...grants.slice(0, -1).map((one) => one.peer)]
        )
        for (const { input, signature } of signed) assert.deepEqual([...signature], [...sign(input)])
      })
    )
  })

  it('refuses anything else as malformed', () => {
    const refused = (text: string): boolean => {
      try {
        return readDelegation(text).grants.length > 0
      } catch (error) {
        return (error as { code: string }).code === 'ERR_MALFORMED'
      }
    }
    fc.assert(fc.property(fc.uint8Array(), (bytes) => refused(Buffer.from(bytes).toString('base64url'))))
    fc.assert(fc.property(fc.string(), refused))
    const text = writeDelegation({ peer: 'p', agent: 'a' }, undefined, { ...GRANT }, sign)
    fc.assert(
      fc.property(fc.nat(text.length - 1), fc.constantFrom('A', '_', '9'), (at, letter) =>
        refused(text.slice(0, at) + letter + text.slice(at + 1))
      )
    )
    assert.throws(() => readDelegation('A'.repeat(5_000)), { code: 'ERR_MALFORMED' })
  })
})

const GRANT: Grant = { peer: 'q', agent: 'b', action: 'request', to: 'c', type: undefined, until: 1 }
