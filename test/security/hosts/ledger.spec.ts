import assert from 'node:assert/strict'
import { Ledger, ticketIdOf } from '../../../src/security/hosts/core/ledger.ts'
import { RenewalSchedule } from '../../../src/security/hosts/core/renewal-schedule.ts'
import { digestOf } from '../../../src/security/hosts/digests.ts'

const HOUR = 3_600_000
const DAY = 24 * HOUR

function setUp() {
  const ledger = new Ledger({ crowded: 10, full: 20, tickets: 2 })
  const invite = (secret, createdBy = 'issuer') => {
    const digest = digestOf(secret)
    const period = { createdAt: 0, expiresAt: 1_000 * DAY }
    ledger.apply(
      ledger.invite({ id: ticketIdOf(digest), digest, role: 'w', reusable: true, createdBy, uses: 0, ...period })
    )
  }
  const certify = (peer, now, hasFolder = false, secret = 'a') => {
    const outcome = ledger.certify(
      { peer, name: peer, hasFolder, peerDigest: digestOf(peer), secretDigest: digestOf(secret) },
      now
    )
    return typeof outcome === 'string' ? outcome : ledger.apply(outcome)
  }
  invite('a')
  return { ledger, invite, certify }
}

describe('the ledger of hosts', () => {
  for (const hasFolder of [false, true]) {
    it(`bounds the records of containers ${hasFolder ? 'with' : 'without'} a folder, and keeps one that runs`, () => {
      const { ledger, certify } = setUp()
      for (let now = 0; now < 100 * DAY; now += HOUR) {
        assert.equal(certify(`pod-${now}`, now, hasFolder), undefined)
        if (now >= DAY) assert.equal(certify('steady', now, hasFolder, now === DAY ? 'a' : 'lost'), undefined)
        const changes = ledger.prune(now)
        for (const [, peer] of changes) assert.ok(ledger.hosts.get(peer).until <= now)
        ledger.apply(changes)
        assert.ok(ledger.hosts.size <= 14)
      }
      assert.ok(ledger.hosts.get('steady').until > 105 * DAY)
      ledger.apply(ledger.prune(1_002 * DAY))
      assert.deepEqual([ledger.hosts.size, ledger.tickets(0)], [0, []])
    })
  }

  it('charges a full ticket or inviter alone', () => {
    const { invite, certify } = setUp()
    invite('b')
    assert.throws(() => invite('c'), { code: 'ERR_LIMIT' })
    invite('c', 'admin')
    for (let i = 0; i < 20; i++) certify(`pod-${i}`, 0)
    assert.deepEqual(
      [certify('next', 0), certify('pod-1', 0), certify('next', 0, false, 'b')],
      ['full', undefined, undefined]
    )
  })

  it('takes a removed host back with a later ticket, although the clock has gone back', () => {
    const { ledger, invite, certify } = setUp()
    certify('laptop', 0)
    ledger.apply(ledger.remove([ledger.hosts.get('laptop')], DAY))
    invite('b')
    assert.deepEqual([certify('laptop', 0), certify('laptop', 0, true, 'b')], ['removed', undefined])
  })

  it('moves a member to a replacement ticket once, without a revocation', () => {
    const { ledger, invite, certify } = setUp()
    invite('b')
    for (const secret of ['a', 'b', 'b']) certify('laptop', 0, true, secret)
    assert.deepEqual(
      ledger.tickets(0).map(({ id, uses }) => [uses, ledger.hostsOf(id).length]),
      [
        [1, 0],
        [1, 1]
      ]
    )
    assert.equal(ledger.revoked.size, 0)
  })

  it('replaces a certificate that was issued under a clock in the future', () => {
    const { ledger, certify } = setUp()
    certify('laptop', 500 * DAY)
    certify('laptop', DAY)
    assert.equal(ledger.hosts.get('laptop').from, DAY)
  })
})

describe('the renewal schedule', () => {
  it('backs off while attempts fail, and follows jumps of the clock', () => {
    const schedule = new RenewalSchedule()
    const seconds = Array.from({ length: 50 }, (_, i) => i).filter((i) => schedule.begin(i * 1_000, true, 0))
    assert.deepEqual(seconds, [0, 1, 3, 7, 15, 30, 45])
    schedule.renewed(DAY)
    assert.deepEqual(
      [DAY + HOUR - 1, DAY + HOUR, 0].map((now) => schedule.isDue(now, true)),
      [false, true, true]
    )
    assert.ok(schedule.isDue(DAY, false))
  })
})
