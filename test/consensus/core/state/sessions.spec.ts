import assert from 'node:assert/strict'
import { SESSION_WINDOW } from '../../../../src/consensus/core/state/session.ts'
import { MAX_SESSIONS } from '../../../../src/consensus/core/state/sessions.ts'
import type { StateMachine } from '../../../../src/consensus/core/state/types.ts'
import { codeOf, LoneReplica, told } from './fixtures.ts'

/** Sums its commands and returns the total in the requested shape. */
class Adder implements StateMachine {
  sum = 0
  readonly #steps: number[] = []

  apply(command: unknown): unknown {
    const { add, as } = command as { add: number; as?: string }
    this.sum += add
    this.#steps.push(add)
    if (as === 'error') throw Object.assign(new Error('no more'), { code: 'ERR_FULL' })
    if (as === 'unrepresentable') return () => this.sum
    return as === 'steps' ? this.#steps : this.sum
  }

  query(): unknown {
    return this.sum
  }

  snapshot(): unknown {
    return [this.sum, this.#steps.slice()]
  }

  restore(state: unknown): void {
    const [sum, steps] = state as [number, number[]]
    this.sum = sum
    this.#steps.splice(0, Infinity, ...steps)
  }
}

const fixture = () => new LoneReplica(() => ({ machine: new Adder() }))
const sumOf = (replica: LoneReplica) => replica.state.query('machine', undefined)

describe('a session', () => {
  it('applies a command once and repeats its outcome', () => {
    const replica = fixture()
    const session = replica.open()
    assert.equal(session, 1)
    assert.equal(told(replica.in(session, 1, 'machine', { add: 2 })), 2)
    assert.equal(told(replica.in(session, 2, 'machine', { add: 3 })), 5)
    assert.equal(told(replica.in(session, 1, 'machine', { add: 2 })), 2)
    assert.equal(sumOf(replica), 5)
    assert.equal(told(replica.copy().in(session, 2, 'machine', { add: 3 })), 5)
  })

  it('has its own command numbers', () => {
    const replica = fixture()
    const [a, b] = [replica.open(), replica.open()]
    assert.notEqual(a, b)
    for (const session of [a, b, a, b]) replica.in(session, 1, 'machine', { add: 1 })
    assert.equal(sumOf(replica), 2)
  })

  it('is opened once for a nonce', () => {
    const replica = fixture()
    const session = replica.open('mine')
    replica.open('another')
    assert.equal(replica.open('mine'), session)
    assert.equal(replica.copy().open('mine'), session)
    for (const nonce of ['', 'x'.repeat(65), 7]) {
      assert.equal(codeOf(replica.tell('sessions', { open: nonce })), 'ERR_MALFORMED')
    }
    assert.equal(codeOf(replica.in(session, 1, 'sessions', { open: 'within' })), 'ERR_MALFORMED')
  })

  it('accepts out-of-order numbers within the window', () => {
    const replica = fixture()
    const session = replica.open()
    const numbers = Array.from({ length: SESSION_WINDOW }, (_, i) => SESSION_WINDOW - i)
    for (const number of numbers) assert.equal(replica.in(session, number, 'machine', { add: number }).ok, true)
    const sum = (SESSION_WINDOW * (SESSION_WINDOW + 1)) / 2
    assert.equal(sumOf(replica), sum)
    for (const number of numbers) replica.in(session, number, 'machine', { add: number })
    assert.equal(sumOf(replica), sum)
  })

  it('refuses numbers beyond the window until it advances', () => {
    const replica = fixture()
    const session = replica.open()
    const beyond = SESSION_WINDOW + 1
    assert.equal(codeOf(replica.in(session, beyond, 'machine', { add: 1 })), 'ERR_LIMIT')
    assert.equal(sumOf(replica), 0)
    assert.equal(told(replica.in(session, beyond, 'machine', { add: 1 }, 2)), 1)
  })

  it('discards settled outcomes and never reapplies them', () => {
    const replica = fixture()
    const session = replica.open()
    for (let number = 1; number <= 40; number++) replica.in(session, number, 'machine', { add: 1, as: 'steps' })
    const before = replica.state.snapshot().length
    assert.equal(told(replica.in(session, 41, 'machine', { add: 1 }, 41)), 41)
    assert.ok(replica.state.snapshot().length < before / 4)
    for (const number of [1, 40])
      assert.equal(codeOf(replica.in(session, number, 'machine', { add: 1 })), 'ERR_SETTLED')
    // A delayed older command does not revive settled numbers.
    assert.equal(told(replica.in(session, 41, 'machine', { add: 1 }, 3)), 41)
    assert.equal(codeOf(replica.in(session, 5, 'machine', { add: 1 }, 3)), 'ERR_SETTLED')
    assert.equal(sumOf(replica), 41)
    assert.equal(told(replica.in(session, 9_000_000, 'machine', { add: 1 }, 8_999_999)), 42)
    assert.equal(codeOf(replica.in(session, 41, 'machine', { add: 1 })), 'ERR_SETTLED')
  })

  it('stores failures as well as values', () => {
    const replica = fixture()
    const session = replica.open()
    const failed = { ok: false, code: 'ERR_FULL', message: 'no more' }
    assert.deepEqual(replica.in(session, 1, 'machine', { add: 1, as: 'error' }), failed)
    assert.deepEqual(replica.in(session, 1, 'machine', { add: 1, as: 'error' }), failed)
    assert.deepEqual(replica.copy().in(session, 1, 'machine', { add: 1, as: 'error' }), failed)
    assert.equal(sumOf(replica), 1)
  })

  it('keeps a result even if the machine later mutates it', () => {
    const replica = fixture()
    const session = replica.open()
    replica.in(session, 1, 'machine', { add: 7, as: 'steps' })
    replica.in(session, 2, 'machine', { add: 8 })
    assert.deepEqual(told(replica.in(session, 1, 'machine', { add: 7, as: 'steps' })), [7])
    assert.deepEqual(told(replica.copy().in(session, 1, 'machine', { add: 7, as: 'steps' })), [7])
  })

  it('reports an unencodable result as a failure', () => {
    const replica = fixture()
    const session = replica.open()
    const codes = [1, 2].map(() => codeOf(replica.in(session, 1, 'machine', { add: 1, as: 'unrepresentable' })))
    assert.deepEqual(codes, ['ERR_UNREPRESENTABLE', 'ERR_UNREPRESENTABLE'])
    assert.equal(sumOf(replica), 1)
  })

  it('is evicted in LRU order at the limit [slow]', () => {
    const replica = fixture()
    const [first, second] = [replica.open(), replica.open()]
    for (let i = 2; i < MAX_SESSIONS; i++) replica.open()
    replica.in(first, 1, 'machine', { add: 1 })
    const copy = replica.copy()
    for (const one of [replica, copy]) {
      const last = one.open()
      assert.equal(codeOf(one.in(second, 1, 'machine', { add: 1 })), 'ERR_SESSION_EXPIRED')
      assert.equal(told(one.in(first, 1, 'machine', { add: 1 })), 1)
      assert.equal(told(one.in(last, 1, 'machine', { add: 1 })), 2)
    }
    assert.deepEqual(replica.state.snapshot(), copy.state.snapshot())
  })

  it('gets a new ID when its nonce is reused after eviction', () => {
    const replica = fixture()
    const session = replica.open('mine')
    for (let i = 0; i < MAX_SESSIONS; i++) replica.open()
    assert.equal(codeOf(replica.in(session, 1, 'machine', { add: 1 })), 'ERR_SESSION_EXPIRED')
    assert.equal(replica.open('mine'), replica.index)
  })

  it('must have been opened', () => {
    const replica = fixture()
    assert.equal(codeOf(replica.in(77, 1, 'machine', { add: 1 })), 'ERR_SESSION_EXPIRED')
    assert.equal(sumOf(replica), 0)
  })
})
