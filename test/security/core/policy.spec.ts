import assert from 'node:assert/strict'
import {
  declaredProtection,
  marksOf,
  protectionOf,
  describeProtection as text
} from '../../../src/base/core/protection.ts'
import { ProtectionPolicy } from '../../../src/security/core/policy.ts'

describe('ProtectionPolicy', () => {
  const policy = new ProtectionPolicy([
    { type: 'order.*', sign: true },
    { type: 'order.>', to: 'bank', encrypt: true },
    { to: 'audit.>', authenticate: true }
  ])
  const demanded = (type: string, to: string): string => text(policy.demands(type, to))

  it('combines all rules that match the type and target', () => {
    assert.equal(demanded('order.placed', 'shop'), 'signed, authenticated')
    assert.equal(demanded('order.placed', 'bank'), 'signed, authenticated, encrypted')
    assert.equal(demanded('order.eu.placed', 'bank'), 'authenticated, encrypted')
    assert.equal(demanded('note', 'audit.eu'), 'authenticated')
    assert.equal(demanded('note', 'bank'), 'none')
  })

  it('gives the same result when cached and after eviction', () => {
    for (let i = 0; i < 5_000; i++) assert.equal(demanded(`order.${i}`, 'shop'), 'signed, authenticated')
    assert.equal(demanded('order.1', 'shop'), 'signed, authenticated')
  })

  it('treats signing and encryption as authentication', () => {
    for (const options of [{ sign: true }, { encrypt: true }, { authenticate: true }, {}]) {
      assert.equal(declaredProtection(marksOf(protectionOf(options))), protectionOf(options))
    }
    assert.equal(protectionOf({ sign: true, authenticate: false }), 3)
    assert.equal(protectionOf({ sign: false }), 0)
  })
})
