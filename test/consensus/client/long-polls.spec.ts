import assert from 'node:assert/strict'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { LongPolls } from '../../../src/consensus/client/long-polls.ts'
import type { LocalReplica } from '../../../src/consensus/client/types.ts'
import { DeliveryLog, lockOf } from '../../../src/consensus/core/state/delivery-log.ts'
import { Locks } from '../../../src/consensus/core/state/locks.ts'
import type { Followed } from '../../../src/consensus/replica/types.ts'
import { VirtualTime } from '../../../src/testing/time.ts'

/** A leader's state with long polls and a count of its queries. */
function fixture() {
  const locks = new Locks()
  const parts = { locks, deliveries: new DeliveryLog(locks) }
  const cost = { questions: 0 }
  const membersReported: string[] = []
  let index = 0
  let follower: ((followed: Followed) => void) | undefined
  const replica = {
    get applied() {
      return index
    },
    status: () => ({ role: 'leader' }),
    onChange: () => () => {},
    follow: (_from: number, tell: typeof follower) => {
      follower = tell
      return () => (follower = undefined)
    },
    query: (part: keyof typeof parts, question: unknown) => {
      cost.questions++
      return parts[part].query(question)
    }
  } as Partial<Record<keyof LocalReplica, unknown>> as LocalReplica
  const polls = new LongPolls(replica, new VirtualTime().clock(0))
  const apply = (part: keyof typeof parts, body: object): unknown => {
    const value = parts[part].apply(body, { index: ++index, term: 1 })
    follower?.({ applied: [{ index, term: 1, part, body, outcome: { ok: true, value } }], index })
    return value
  }
  const wait = (name: string, question: object, known: unknown): void => {
    const done = (_index: number, value: Uint8Array): void =>
      void membersReported.push(`${name}: ${JSON.stringify(unpack(value))}`)
    const waiter = {
      full: false,
      opened: () => {},
      done,
      failed: (error: unknown) => void membersReported.push(String(error))
    }
    polls.await({ op: 'await', part: 'locks', question: pack(question), known: pack(known) }, waiter)
  }
  return { apply, wait, membersReported, cost, polls }
}

describe('LongPolls', () => {
  it('re-evaluates lock polls on holder changes, but not on waiter renewals', () => {
    const { apply, wait, membersReported, cost, polls } = fixture()
    const token = apply('locks', { acquire: 'x', waiter: 'holder', ttl: 1_000 })
    const delivery = apply('locks', { acquire: lockOf('a 1'), waiter: 'host', ttl: 1_000 })
    const waiters = Array.from({ length: 500 }, (_, i) => `waiter ${i}`)
    for (const waiter of waiters) {
      apply('locks', { acquire: 'x', waiter, ttl: 1_000 })
      wait(waiter, { granted: 'x', waiter }, undefined)
    }
    wait('host 2', { holder: lockOf('a 1') }, { waiter: 'host', token: delivery, ttl: 1_000 })
    cost.questions = 0
    for (const waiter of waiters) apply('locks', { acquire: 'x', waiter, ttl: 1_000 })
    apply('locks', { renew: 'x', token })
    apply('locks', { acquire: 'y', waiter: 'another', ttl: 1_000 })
    assert.equal(cost.questions, 0)
    apply('deliveries', { step: { delivery: 'a 1', token: delivery, reads: [], changes: [] } })
    assert.deepEqual([membersReported.splice(0), cost.questions], [['host 2: undefined'], 1])
    const next = apply('locks', { release: 'x', token })
    assert.equal(next, true)
    assert.equal(membersReported.length, 1)
    assert.match(membersReported[0]!, /^waiter 0: \d+$/)
    polls.stop()
  })
})
