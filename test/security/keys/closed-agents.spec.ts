import assert from 'node:assert/strict'
import { verifies } from '../../../src/security/keys/certificate.ts'
import { KeysFixture } from './fixtures.ts'

const SECURITY = { rotateAfter: 600_000, overlap: 60_000, clockSkew: 1_000 }
const TEXT = Buffer.from('text')

describe('keys of an agent that is no longer hosted', () => {
  it('are released from memory, derived again on use and deleted when they expire [slow]', async () => {
    const fixture = new KeysFixture()
    const { services } = await fixture.start('a', SECURITY)
    const { keys } = services
    const original = keys.own('task')
    const { certificate } = original
    for (const find of [() => keys.ownById(certificate.id)!, () => keys.own('task')]) {
      await fixture.advance(90_000)
      const derived = find()
      assert.notEqual(derived, original)
      assert.deepEqual(derived.certificate.blob, certificate.blob)
      assert.ok(verifies(certificate, TEXT, derived.sign(TEXT)))
    }
    const stored = () => fixture.run(services.store.get(`keys/own/${certificate.id}`))
    assert.notEqual(await stored(), undefined)
    await fixture.advance(600_000)
    assert.equal(await stored(), undefined)
    assert.equal(keys.ownById(certificate.id), undefined)
  })

  it('still verify on another node after their host has gone', async () => {
    const fixture = new KeysFixture()
    const host = (await fixture.start('a', SECURITY)).services.keys
    const { keys } = (await fixture.start('b', SECURITY)).services
    const [first, second] = [host.own('first'), host.own('second')]
    const parsed = await keys.admit(first.certificate.blob)
    fixture.crash('a')
    await fixture.advance(150_000)
    await keys.admit(second.certificate.blob)
    const reparsed = keys.byId(parsed.id)!
    assert.notEqual(reparsed, parsed)
    assert.ok(verifies(reparsed, TEXT, first.sign(TEXT)))
  })
})
