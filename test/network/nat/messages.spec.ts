import assert from 'node:assert/strict'
import { multiaddr } from '@multiformats/multiaddr'
import fc from 'fast-check'
import {
  nonceOf,
  Punch,
  punchFields,
  readPunch,
  readRequest,
  readResponse,
  requestFields,
  responseFields
} from '../../../src/network/nat/messages.ts'
import { decodeFields, encodeFields } from '../../../src/network/nat/protobuf.ts'

const address = multiaddr('/ip4/55.0.0.1/tcp/4001')

describe('NAT traversal messages', () => {
  it('are written as libp2p specifies them', () => {
    const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')
    // type = 300; no address.
    assert.equal(hex(encodeFields(punchFields(Punch.sync))), '08ac02')
    assert.equal(hex(encodeFields(punchFields(Punch.connect, [address]))), `08641208${hex(address.bytes)}`)
    assert.equal(hex(encodeFields(requestFields([address], 1n))), `0a130a08${hex(address.bytes)}110100000000000000`)
    assert.equal(hex(encodeFields(responseFields({ status: 200, index: 1, dialled: 100 }))), '120708c80110011864')
  })

  it('survive a round trip', () => {
    const there = (fields: Parameters<typeof encodeFields>[0]) => decodeFields(encodeFields(fields))
    const punch = readPunch(there(punchFields(Punch.connect, [address, address])))
    assert.deepEqual([punch.type, punch.addresses.map(String)], [Punch.connect, [`${address}`, `${address}`]])
    const request = readRequest(there(requestFields([address], 2n ** 63n + 1n)))
    assert.deepEqual([request?.nonce, request?.addresses.map(String)], [2n ** 63n + 1n, [`${address}`]])
    const response = { status: 200, index: 0, dialled: 200 }
    assert.deepEqual(readResponse(there(responseFields(response))), response)
    assert.equal(readResponse(there(requestFields([address], 1n))), undefined)
    assert.equal(nonceOf(there([[1, 7n]]), 1), 7n)
  })

  it('skip invalid addresses and unknown fields, and keep at most eight addresses', () => {
    const many = [[9, 1], [2, Uint8Array.of(255)], ...Array(20).fill([2, address.bytes]), [1, Punch.connect]]
    const { type, addresses } = readPunch(decodeFields(encodeFields(many as never)))
    assert.deepEqual([type, addresses.length], [Punch.connect, 8])
  })

  it('reject out-of-range field numbers', () => {
    const highest = [[2 ** 29 - 1, 7]] as const
    assert.deepEqual(decodeFields(encodeFields(highest)), highest)
    assert.throws(() => decodeFields(encodeFields([[2 ** 29, 7]])), { code: 'ERR_MALFORMED' })
  })

  it('reject a truncated varint of any length', () => {
    for (let length = 0; length < 10; length++)
      assert.throws(() => decodeFields(Uint8Array.of(8, ...Array(length).fill(0x80))), { code: 'ERR_MALFORMED' })
  })

  it('decode or throw ERR_MALFORMED for any input', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
        try {
          assert.ok(Array.isArray(decodeFields(bytes)))
        } catch (error) {
          assert.equal((error as { code?: string }).code, 'ERR_MALFORMED')
        }
      })
    )
  })
})
