import assert from 'node:assert/strict'
import fc from 'fast-check'
import { encodeCommand, partOf } from '../../../../src/consensus/core/state/command.ts'

describe('command encoding', () => {
  it('reads the part name without decoding the body', () => {
    const part = fc.constantFrom('sessions', 'machine', 'locks', 'members', 'deliveries', 'sequences')
    const number = fc.oneof(fc.nat(300), fc.nat(), fc.maxSafeNat())
    const fields = { session: number, number, oldest: number, part, body: fc.jsonValue() }
    fc.assert(fc.property(fc.record(fields), (command) => assert.equal(partOf(encodeCommand(command)), command.part)))
  })

  it('finds no part name in malformed bytes', () => {
    fc.assert(fc.property(fc.uint8Array(), (bytes) => bytes[0] === 0x95 || partOf(bytes) === undefined))
    assert.equal(
      partOf(encodeCommand({ session: 0, number: 0, oldest: 0, part: 'locks', body: 1 }).subarray(0, 6)),
      undefined
    )
  })
})
