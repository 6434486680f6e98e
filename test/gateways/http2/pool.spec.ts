import assert from 'node:assert/strict'
import type { PeerSession } from '../../../src/gateways/http2/client/peer-session.ts'
import { SessionPool } from '../../../src/gateways/http2/client/session-pool.ts'

/** A fake connection that accepts three requests. */
class Fake {
  open = 0
  bulk = 0
  closed = false
  get hasCapacity(): boolean {
    return !this.closed && this.open < 3
  }
  close(): void {
    this.closed = true
  }
  destroy = this.close
}

interface Fixture {
  pool: SessionPool
  opened: Fake[]
  /** Fires the pending timers. */
  late(): void
  failure: Error | undefined
}

function fixture(size = 2, overflow = 1): Fixture {
  const timers = new Set<() => void>()
  const opened: Fake[] = []
  const made: Fixture = {
    pool: undefined!,
    opened,
    failure: undefined,
    late: () => [...timers].forEach((fn) => void fn())
  }
  made.pool = new SessionPool(
    {
      async open() {
        if (made.failure !== undefined) throw made.failure
        const session = new Fake()
        opened.push(session)
        return session as unknown as PeerSession
      },
      after(_, fn) {
        timers.add(fn)
        return { cancel: () => timers.delete(fn) }
      }
    },
    { size, overflow, checkout: 1 }
  )
  return made
}

describe('SessionPool', () => {
  it('uses one connection until it is full', async () => {
    const { pool, opened } = fixture()
    const three = await Promise.all([1, 2, 3].map(() => pool.checkout(false)))
    assert.equal(new Set(three).size, 1)
    assert.notEqual(await pool.checkout(false), three[0])
    assert.equal(opened.length, 2)
  })

  it('separates small requests from transfers while it can grow', async () => {
    const { pool, opened } = fixture(2, 0)
    const large = await pool.checkout(true)
    const small = await pool.checkout(false)
    assert.notEqual(small, large)
    assert.equal(await pool.checkout(false), small)
    assert.equal(await pool.checkout(true), small)
    assert.equal(opened.length, 2)
  })

  it('closes idle overflow connections', async () => {
    const { pool, opened } = fixture(1, 1)
    for (let i = 0; i < 3; i++) await pool.checkout(false)
    const fourth = await pool.checkout(false)
    assert.equal(pool.size, 2)
    pool.checkin(fourth, false)
    assert.equal(pool.size, 1)
    assert.deepEqual(
      opened.map(({ closed }) => closed),
      [false, true]
    )
  })

  it('queues requests in order, with a timeout', async () => {
    const { pool, late } = fixture(1, 0)
    const [first] = await Promise.all([1, 2, 3].map(() => pool.checkout(false)))
    const order: number[] = []
    const waiting = [1, 2].map((n) => Promise.resolve(pool.checkout(false)).then(() => order.push(n)))
    const third = assert.rejects(Promise.resolve(pool.checkout(false)), { code: 'ERR_BACKPRESSURE' })
    pool.checkin(first!, false)
    pool.checkin(first!, false)
    await Promise.all(waiting)
    assert.deepEqual(order, [1, 2])
    late()
    await third
  })

  it('shares existing connections if it cannot open another', async () => {
    const made = fixture()
    made.failure = Object.assign(new Error('nobody there'), { code: 'ERR_PEER_UNREACHABLE' })
    await assert.rejects(Promise.resolve(made.pool.checkout(false)), { code: 'ERR_PEER_UNREACHABLE' })
    made.failure = undefined
    const only = await made.pool.checkout(true)
    made.failure = new Error('full')
    assert.equal(await made.pool.checkout(false), only)
  })

  it('rejects waiting requests when the node stops', async () => {
    const { pool } = fixture(1, 0)
    for (let i = 0; i < 3; i++) await pool.checkout(false)
    const waiting = assert.rejects(Promise.resolve(pool.checkout(false)), { code: 'ERR_STOPPED' })
    pool.close()
    await waiting
  })
})
