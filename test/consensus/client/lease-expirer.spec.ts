import assert from 'node:assert/strict'
import { LeaseExpirer } from '../../../src/consensus/client/lease-expirer.ts'
import type { LocalReplica } from '../../../src/consensus/client/types.ts'
import { decodeCommand } from '../../../src/consensus/core/state/command.ts'
import { Locks } from '../../../src/consensus/core/state/locks.ts'
import type { Followed } from '../../../src/consensus/replica/types.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

const TTL = 3_600_000

/** A leader's locks, with a count of the holder queries. */
function fixture() {
  const time = new VirtualTime()
  const locks = new Locks()
  let index = 0
  let follower: (followed: Followed) => void
  const asked = { holders: 0 }
  const apply = (body: object): unknown => {
    const value = locks.apply(body, { index: ++index, term: 1 })
    follower({ applied: [{ index, term: 1, part: 'locks', body, outcome: { ok: true, value } }], index })
    return value
  }
  const replica = {
    get applied() {
      return index
    },
    extendedAt: Number.NEGATIVE_INFINITY,
    status: () => ({ role: 'leader' }),
    onChange: () => () => {},
    follow: (_from: number, tell: typeof follower) => {
      follower = tell
      return () => {}
    },
    propose: async (command: Uint8Array) => apply(decodeCommand(command).body as object),
    query: (_part: string, question: object) => {
      if ('holder' in question) asked.holders++
      return locks.query(question)
    }
  } as Partial<Record<keyof LocalReplica, unknown>> as LocalReplica
  return { time, locks, apply, asked, keeper: new LeaseExpirer(replica, time.clock(0)) }
}

describe('LeaseExpirer', () => {
  it('prunes only the timers of released leases', async () => {
    const { time, locks, apply, asked, keeper } = fixture()
    const held = Array.from({ length: 100 }, (_, i) => apply({ acquire: `held ${i}`, waiter: 'a', ttl: TTL }))
    for (let i = 0; i < 10_000; i++) {
      const token = apply({ acquire: `short ${i}`, waiter: 'a', ttl: TTL })
      apply({ release: `short ${i}`, token })
    }
    const isHeld = (token: unknown, i: number): boolean => locks.holds(`held ${i}`, token as number)
    assert.ok(held.every(isHeld))
    await time.advance(TTL + 10)
    keeper.stop()
    assert.ok(!held.some(isHeld))
    assert.ok(asked.holders >= 100 && asked.holders < 2_500, `${asked.holders} ends`)
  })
})
