import assert from 'node:assert/strict'
import { verifies } from '../../../src/security/keys/certificate.ts'
import { KeysFixture } from './fixtures.ts'

const MINUTE = 60_000
/** Short periods, because simulating a week is slow. */
const rotation = { rotateAfter: 2 * MINUTE, overlap: MINUTE, clockSkew: 1_000 }

describe('keys of agents', () => {
  it('are created on first use, certified by their host and found by peers', async () => {
    for (const algorithm of ['ed25519', 'p256'] as const) {
      const fixture = new KeysFixture()
      const a = await fixture.start('a', { algorithm }, ['worker'])
      const b = await fixture.start('b')
      const certificate = await fixture.run(b.services.keys.of(a.peer, 'worker'))
      assert.deepEqual([certificate.peer, certificate.agent, certificate.algorithm], [a.peer, 'worker', algorithm])
      const own = a.services.keys.own('worker')
      assert.equal(own.certificate.id, certificate.id)
      assert.match(certificate.id, /^[\w-]{22}$/)
      const bytes = Buffer.from('what the agent says')
      assert.ok(verifies(certificate, bytes, own.sign(bytes)))
      assert.ok(!verifies(certificate, Buffer.from('what it does not'), own.sign(bytes)))
      assert.equal(b.services.keys.byId(certificate.id), certificate)
      assert.equal(a.services.keys.ownById(certificate.id), own)
    }
  })

  it('are not created for unregistered agents', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a')
    const b = await fixture.start('b')
    await assert.rejects(fixture.run(b.services.keys.of(a.peer, 'nobody')), { code: 'ERR_UNTRUSTED' })
  })

  it('are stored encrypted and survive a crash', async () => {
    const fixture = new KeysFixture({ disks: {} })
    const b = await fixture.start('b')
    const a = await fixture.start('a', {}, ['worker'])
    const { id } = await fixture.run(b.services.keys.of(a.peer, 'worker'))
    fixture.crash('a')
    const again = await fixture.start('a', {}, ['worker'])
    assert.equal(again.services.keys.own('worker').certificate.id, id)
  })

  it('are renewed before the old key expires', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a', rotation, ['worker'])
    const b = await fixture.start('b', rotation)
    const { keys } = a.services
    const first = keys.own('worker')
    await fixture.run(b.services.keys.of(a.peer, 'worker'))
    await fixture.advance(2 * MINUTE)
    const second = keys.own('worker')
    assert.notEqual(second.certificate.id, first.certificate.id)
    assert.equal(keys.ownById(first.certificate.id), first)
    assert.equal((await fixture.run(b.services.keys.of(a.peer, 'worker'))).id, second.certificate.id)
    assert.equal(b.services.keys.byId(first.certificate.id)?.id, first.certificate.id)
    await fixture.advance(MINUTE + 1_000)
    assert.equal(keys.ownById(first.certificate.id), undefined)
    assert.equal(b.services.keys.byId(first.certificate.id), undefined)
    await assert.rejects(b.services.keys.admit(first.certificate.blob), { code: 'ERR_UNTRUSTED' })
  })

  it('are found by id after a rotation', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a', rotation, ['worker'])
    const b = await fixture.start('b', rotation)
    const { id } = a.services.keys.own('worker').certificate
    a.services.keys.rotate('worker')
    await fixture.advance(MINUTE)
    assert.notEqual(a.services.keys.own('worker').certificate.id, id)
    assert.equal((await fixture.run(b.services.keys.of(a.peer, 'worker', { key: id }))).id, id)
    const other = a.services.keys.own('another').certificate.id
    await assert.rejects(fixture.run(b.services.keys.of(a.peer, 'worker', { key: other })), { code: 'ERR_UNTRUSTED' })
  })

  it('stay revoked on all nodes, including disconnected and restarted ones', async () => {
    const fixture = new KeysFixture({ disks: {} })
    const a = await fixture.start('a', {}, ['worker'])
    const b = await fixture.start('b')
    const c = await fixture.start('c')
    const { blob, id } = await fixture.run(b.services.keys.of(a.peer, 'worker'))
    fixture.crash('c')
    await fixture.run(a.services.keys.revoke(id))
    await fixture.advance(1_000)
    assert.equal(b.services.keys.byId(id), undefined)
    assert.deepEqual(b.events.filter(({ kind }) => kind === 'key-revoked').length, 1)
    const next = await fixture.run(b.services.keys.of(a.peer, 'worker'))
    assert.notEqual(next.id, id)
    fixture.crash('a')
    fixture.crash('b')
    // Of the running nodes only b knows the revocation, from its disk.
    const again = await fixture.start('b')
    const late = await fixture.start('c')
    await fixture.advance(5_000)
    for (const { services, events } of [again, late]) {
      await assert.rejects(services.keys.admit(blob), /was revoked/)
      assert.ok(events.some((event) => event.kind === 'key-refused' && event.reason === 'revoked'))
    }
    assert.notEqual(late.services, c.services)
  })

  it('are valid or revoked independently of the cache', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a', {}, ['worker'])
    const b = await fixture.start('b')
    const { certificate } = a.services.keys.own('worker')
    assert.equal(b.services.keys.byId(certificate.id), undefined)
    assert.ok(b.services.keys.isGood(certificate))
    await fixture.run(a.services.keys.revoke(certificate.id))
    await fixture.advance(1_000)
    assert.ok(!b.services.keys.isGood(certificate))
  })

  it('are all rejected once their host is revoked, which other hosts may not do', async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a', {}, ['worker'])
    const b = await fixture.start('b')
    const { blob, id } = await fixture.run(b.services.keys.of(a.peer, 'worker'))
    await assert.rejects(b.services.keys.revoke(a.peer), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(b.services.keys.revoke(id), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(b.services.keys.revoke('nobody'), { code: 'ERR_CONFIG' })
    await fixture.run(a.services.keys.revoke(a.peer))
    await fixture.advance(1_000)
    await assert.rejects(b.services.keys.admit(blob), /was revoked/)
    await assert.rejects(fixture.run(b.services.keys.of(a.peer, 'worker')), {
      code: /ERR_UNTRUSTED|ERR_PEER_UNREACHABLE/
    })
    await fixture.advance(MINUTE)
    assert.deepEqual([...b.services.membership.members()], [], 'no node stays connected to it')
  })

  it("are rejected and reported if their host's clock is far off", async () => {
    const fixture = new KeysFixture()
    const a = await fixture.start('a', {}, ['worker'], 5 * MINUTE)
    const b = await fixture.start('b')
    await assert.rejects(
      fixture.run(b.services.keys.of(a.peer, 'worker')),
      /is not yet valid: check both hosts' clocks/
    )
    await fixture.advance(1_000)
    const skew = b.events.find((event) => event.kind === 'clock-skew')
    assert.equal(skew?.peer, a.peer)
    assert.ok(Math.abs(skew.offset - 5 * MINUTE) < 1_000)
  })

  it('cost nothing while unused', async () => {
    const fixture = new KeysFixture()
    await fixture.start('a', {}, ['worker'])
    const b = await fixture.start('b', {}, ['worker'])
    await fixture.advance(MINUTE)
    assert.ok(!fixture.world.trace.lines.some((line) => line.includes('/phoenix/keys/')))
    const entries = [...b.services.membership.members()].flatMap((member) => [...member.entries.keys()])
    assert.ok(!entries.some((key) => key.startsWith('key/')))
  })
})
