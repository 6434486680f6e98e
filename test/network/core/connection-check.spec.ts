import assert from 'node:assert/strict'
import { ConnectionCheck } from '../../../src/network/core/connection-check.ts'
import { CountingClock } from '../../base/counting-clock.ts'

interface Path {
  /** The ms until a probe is answered. */
  delay: number
  isDownloading?: boolean
  abortedAt?: number
}

const DEAD = Number.POSITIVE_INFINITY

/** `older` has been open for a minute when the peer dials `newer`, at time 0. */
function redial(older: Path, newer: Path, peer: { connections?: number; roundTrip?: number } = {}) {
  const time = new CountingClock()
  const check = new ConnectionCheck<Path>({
    clock: time.clock,
    failureTimeout: 5_000,
    probe: ({ delay }, done) => void time.clock.after(delay, () => done(peer)),
    received: ({ isDownloading }) => (isDownloading ? Math.floor(time.now / 1_000) : 0),
    roundTrip: () => peer.roundTrip,
    abort: (path) => {
      path.abortedAt = time.now
    }
  })
  time.now = -60_000
  check.opened('peer', older, 'inbound')
  assert.equal(time.pending, 0, 'a single connection needs no timer')
  time.now = 0
  check.opened('peer', newer, 'inbound')
  const runUntil = (end: number) => {
    while (time.now < end) time.tick()
    return [older, newer].map(({ abortedAt }) => (abortedAt === undefined ? 'open' : 'closed')).join()
  }
  return { time, older, newer, runUntil }
}

describe('the connection check', () => {
  it('closes a connection that the peer has lost after two round trips', () => {
    assert.equal(redial({ delay: DEAD }, { delay: 600 }, { connections: 1 }).runUntil(1_250), 'closed,open')
  })

  it('closes it within 2 s if the peer gives no count', () => {
    assert.equal(redial({ delay: DEAD }, { delay: 200 }).runUntil(2_000), 'closed,open')
  })

  it('finds a connection that dies later, after the failure timeout', () => {
    const { newer, runUntil } = redial({ delay: 20 }, { delay: 20 }, { connections: 2 })
    runUntil(10_000)
    newer.delay = DEAD
    assert.deepEqual([runUntil(15_000), runUntil(17_200)], ['open,open', 'open,closed'])
  })

  it('keeps a stalled connection that the peer still has', () => {
    assert.equal(redial({ delay: 4_900 }, { delay: 1 }, { connections: 2 }).runUntil(20_000), 'open,open')
  })

  it('gives a silent connection longer while the other one shows a full queue', () => {
    const { older, newer, runUntil } = redial({ delay: 20 }, { delay: 20 }, { connections: 2 })
    runUntil(10_000)
    older.delay = 600
    newer.delay = DEAD
    assert.deepEqual([runUntil(35_000), runUntil(45_000)], ['open,open', 'open,closed'])
  })

  it('keeps a long, lossy path beside a short one', () => {
    assert.equal(redial({ delay: 4_000 }, { delay: 1 }, { roundTrip: 600 }).runUntil(20_000), 'open,open')
  })

  it('keeps a connection whose answer waits behind a download', () => {
    assert.equal(redial({ delay: 30_000, isDownloading: true }, { delay: 1 }).runUntil(40_000), 'open,open')
  })

  it('keeps a new connection that the peer does not count yet', () => {
    assert.equal(redial({ delay: 1 }, { delay: 3_000 }, { connections: 1 }).runUntil(2_900), 'open,open')
  })

  it('does not count the time in which the peer is blocked', () => {
    const { newer, runUntil } = redial({ delay: 20_000 }, { delay: 1 })
    runUntil(100)
    newer.delay = 19_700
    assert.equal(runUntil(21_000), 'open,open')
  })

  it('does not count the time in which this process is blocked', () => {
    const { time, runUntil } = redial({ delay: 20_100 }, { delay: 1 })
    runUntil(100)
    time.now = 20_000
    assert.equal(runUntil(21_000), 'open,open')
  })
})
