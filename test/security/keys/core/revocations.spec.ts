import assert from 'node:assert/strict'
import fc from 'fast-check'
import { REVOCATION_MS } from '../../../../protocols/keys/constants.ts'
import { RevocationList, type SignedRevocation } from '../../../../src/security/keys/core/revocations.ts'

const blob = new Uint8Array()
const revocation = (issuer: string, key: string | undefined, until = 1_000, at = 1): SignedRevocation => {
  return { issuer, peer: issuer, key, at, until, blob, isNonMember: false }
}

const never = () => assert.fail('nothing has to make room')

describe('RevocationList', () => {
  it('converges in any order', () => {
    const one = fc.tuple(fc.constantFrom('a', 'b'), fc.constantFrom('k', 'l', undefined), fc.nat(5), fc.nat(5))
    fc.assert(
      fc.property(fc.array(one, { maxLength: 20 }), fc.infiniteStream(fc.nat()), (revocations, order) => {
        const shuffled = revocations.map((each) => ({ each, at: order.next().value! })).sort((a, b) => a.at - b.at)
        const lists = [revocations, shuffled.map(({ each }) => each)].map((words) => {
          const list = new RevocationList()
          for (const word of words) list.add(revocation(...word), never)
          return list
        })
        assert.equal(lists[0]!.fingerprint, lists[1]!.fingerprint)
        assert.equal(lists[0]!.size, lists[1]!.size)
      })
    )
  })

  it('revokes a key or a whole host until expiry', () => {
    const list = new RevocationList()
    list.add(revocation('a', 'k', REVOCATION_MS + 10), never)
    list.add(revocation('b', undefined, REVOCATION_MS + 20), never)
    assert.deepEqual(
      [list.has('a', 'k'), list.has('a', 'l'), list.has('a'), list.has('b', 'x')],
      [true, false, false, true]
    )
    assert.equal(list.expire(REVOCATION_MS + 10).length, 1)
    assert.equal(list.has('a', 'k'), false)
    assert.equal(list.expire(REVOCATION_MS + 20).length, 1)
    assert.deepEqual([list.size, list.fingerprint], [0, 0])
  })

  it("keeps an earlier release's revocation beyond the key's expiry, and finds it by prefix", () => {
    const list = new RevocationList()
    list.add(revocation('a', '0123456789abcdefghijkl', 10), never)
    assert.deepEqual(list.expire(REVOCATION_MS), [])
    assert.deepEqual([list.has('a', '01234567'), list.has('b', '01234567')], [true, false])
    assert.equal(list.expire(REVOCATION_MS + 1).length, 1)
    assert.equal(list.has('a', '01234567'), false)
  })

  it("evicts an issuer's revocations of keys before those of hosts", () => {
    const list = new RevocationList()
    list.add(revocation('admin', undefined, 10), never)
    for (let i = 0; i < 300; i++) list.add(revocation('admin', `k${i}`), () => {})
    assert.ok(list.has('admin'))
  })

  it("limits each issuer, so that none evicts another's entries", () => {
    const list = new RevocationList()
    const dropped: SignedRevocation[] = []
    list.add(revocation('honest', 'k'), never)
    for (let i = 0; i < 300; i++) list.add(revocation('flood', `k${i}`, 1_000 + i), (one) => dropped.push(one))
    assert.equal(dropped.length, 300 - 256)
    assert.equal(dropped[0]!.key, 'k0')
    assert.equal(list.size, 257)
    assert.ok(list.has('honest', 'k'))
  })

  it("does not evict entries for non-members' self-revocations", () => {
    const list = new RevocationList()
    const dropped: string[] = []
    const add = (issuer: string, isNonMember: boolean, key?: string) =>
      list.add({ ...revocation(issuer, key), isNonMember }, (one) => dropped.push(one.issuer))
    for (const key of ['k', 'l']) add('honest', false, key)
    for (let i = 0; i < 20_000; i++) add(`stranger ${i}`, true)
    for (let i = 0; i < 100; i++) assert.ok(add(`member ${i}`, false))
    assert.deepEqual(dropped, [])
    assert.equal(list.size, 2 + 4_096 + 100)
    assert.ok(list.has('honest', 'k') && list.has('honest', 'l') && list.has('member 99'))
  })
})
