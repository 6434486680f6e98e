import assert from 'node:assert/strict'
import { SeededCertificate } from '../../../scripts/simulate/scenarios/revocation-lists/seeded-authority.ts'
import type { Admission } from '../../../src/base/ports.ts'
import { Roles } from '../../../src/security/roles/roles.ts'
import { openInternals } from '../../kit/node-internals.ts'
import { until } from '../../kit/until.ts'

const HOUR_MS = 3_600_000

describe('Roles with credentials from memory', () => {
  it('gives the role only while the certificate is valid, and names no files [slow]', async () => {
    await using internals = await openInternals()
    const { services, peer, clock, host: identity } = internals
    const events: object[] = []
    const roles = new Roles(undefined, {
      ...services,
      identity,
      rng: services.platform.rng,
      admission: { require() {} } as unknown as Admission,
      clockSkew: 0,
      store: () => services.store,
      emit: (event) => void events.push(event),
      changed() {}
    })
    using _ = { [Symbol.dispose]: () => roles.stop() }
    const root = new SeededCertificate('root')
    const use = (from: number, to: number, issuer = root): Promise<void> => {
      const period = { from: Date.now() + from * HOUR_MS, until: Date.now() + to * HOUR_MS }
      return roles.use({ ...new SeededCertificate('worker', issuer, period), ca: root.cert })
    }
    const state = (): string | undefined => roles.roleOf(peer) ?? roles.lapse?.reason
    await roles.start()
    assert.deepEqual([state(), roles.periods], [undefined, []])
    await use(-2, -1)
    assert.equal(state(), 'expired')
    await use(1, 11)
    assert.equal(state(), 'premature')
    clock.ahead = 10 * HOUR_MS
    await until(
      'the role and a warning',
      () => state() === 'worker' && /certificate-expiring/.test(JSON.stringify(events))
    )
    await assert.rejects(use(0, 99, new SeededCertificate('other')), { code: 'ERR_CONFIG' })
    assert.equal(state(), 'worker')
    await roles.addList(root.list(['worker'], { number: 2 }))
    await roles.addList(root.list([], { number: 1 }))
    await use(0, 99)
    assert.equal(state(), 'revoked')
    assert.match(JSON.stringify(events), /renews once the issuer.*removed from the mesh/)
    assert.doesNotMatch(JSON.stringify(events), /security\.certificate/)
  })
})
