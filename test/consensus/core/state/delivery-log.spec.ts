import assert from 'node:assert/strict'
import { formatId } from '../../../../protocols/envelope/message/id.ts'
import { DeliveryLog, lockOf } from '../../../../src/consensus/core/state/delivery-log.ts'
import { MAX_RANGES, MAX_TEXTS } from '../../../../src/consensus/core/state/delivery-source.ts'
import { Locks } from '../../../../src/consensus/core/state/locks.ts'
import { codeOf, LoneReplica, told } from './fixtures.ts'

const bytes = (text: string) => new Uint8Array(Buffer.from(text))
const SOURCE = 'phoenix://sender/agent'
const LINEAGE = 'a0123456789'
const DAY = 86_400_000
const NOW = 20_000 * DAY
const idOf = (counter: number, ms = NOW, lineage = LINEAGE) => formatId(ms, counter, lineage)

interface Step {
  delivery?: string
  token?: number
  reads?: [string, number][]
  changes?: [string, Uint8Array | undefined][]
}

const fixture = () => {
  const replica = new LoneReplica(() => {
    const locks = new Locks()
    return { locks, deliveries: new DeliveryLog(locks) }
  })
  const step = (body: Step) => replica.tell('deliveries', { step: { reads: [], changes: [], ...body } })
  const acquire = (delivery: string, waiter = 'host') =>
    told(replica.tell('locks', { acquire: lockOf(delivery), waiter, ttl: 1_000 })) as number
  const ask = (question: unknown) => replica.state.query('deliveries', question)
  const deliver = (id: string, source = SOURCE) => {
    const delivery = `${source} ${id}`
    return step({ delivery, token: acquire(delivery) })
  }
  const delivered = (id: string, source = SOURCE) => ask({ delivered: `${source} ${id}` })
  return { replica, step, acquire, ask, deliver, delivered }
}

describe('a step', () => {
  it('records the delivery, changes the state and releases the lock', () => {
    const { replica, step, acquire, ask } = fixture()
    const delivery = `${SOURCE} a`
    const token = acquire(delivery)
    acquire(delivery, 'another')
    assert.equal(ask({ delivered: delivery }), false)
    told(step({ delivery, token, reads: [['total', 0]], changes: [['total', bytes('1')]] }))
    assert.equal(ask({ delivered: delivery }), true)
    assert.deepEqual(ask({ get: 'total' }), { value: bytes('1'), version: replica.index })
    assert.equal(replica.state.query('locks', { granted: lockOf(delivery), waiter: 'another' }), replica.index)
  })

  it('has no effect after the lock is lost', () => {
    const { step, acquire, ask, replica } = fixture()
    const delivery = `${SOURCE} a`
    const changes: Step['changes'] = [['total', bytes('1')]]
    assert.equal(codeOf(step({ delivery, token: 1, changes })), 'ERR_COORDINATION_TIMEOUT')
    const lost = acquire(delivery, 'first')
    acquire(delivery, 'second')
    replica.tell('locks', { expire: lockOf(delivery), token: lost, renewals: 0 })
    assert.equal(codeOf(step({ delivery, token: lost, changes })), 'ERR_COORDINATION_TIMEOUT')
    assert.equal(ask({ delivered: delivery }), false)
    assert.equal(ask({ get: 'total' }), undefined)
    const held = replica.state.query('locks', { granted: lockOf(delivery), waiter: 'second' }) as number
    told(step({ delivery, token: held, changes }))
  })

  it('applies once per delivery, even under a later lock holder', () => {
    const { step, acquire, ask } = fixture()
    const delivery = `${SOURCE} a`
    told(step({ delivery, token: acquire(delivery), changes: [['total', bytes('1')]] }))
    const again = step({ delivery, token: acquire(delivery), changes: [['total', bytes('2')]] })
    assert.equal(codeOf(again), 'ERR_SETTLED')
    assert.deepEqual((ask({ get: 'total' }) as { value: Uint8Array }).value, bytes('1'))
  })

  it('has no effect after a read conflict', () => {
    const { replica, step, acquire, ask } = fixture()
    told(step({ changes: [['a', bytes('1')]] }))
    const version = replica.index
    told(step({ reads: [['a', version]], changes: [['a', bytes('2')]] }))
    const delivery = `${SOURCE} a`
    const token = acquire(delivery)
    const stale = step({
      delivery,
      token,
      reads: [
        ['b', 0],
        ['a', version]
      ],
      changes: [['b', bytes('x')]]
    })
    assert.equal(codeOf(stale), 'ERR_CONFLICT')
    assert.equal(ask({ delivered: delivery }), false)
    assert.equal(ask({ get: 'b' }), undefined)
    told(step({ delivery, token, reads: [['a', replica.index - 2]] }))
  })

  it('gives each write a new version, and deleted keys version 0', () => {
    const { replica, step, ask } = fixture()
    const versions = new Set<number>()
    for (let round = 0; round < 3; round++) {
      told(step({ reads: [['a', 0]], changes: [['a', bytes('same')]] }))
      versions.add((ask({ get: 'a' }) as { version: number }).version)
      told(step({ reads: [['a', replica.index]], changes: [['a', undefined]] }))
      assert.equal(ask({ get: 'a' }), undefined)
    }
    assert.equal(versions.size, 3)
  })

  it('lists the state by prefix, in the order of the keys', () => {
    const { step, ask, replica } = fixture()
    told(
      step({
        changes: [
          ['s/b', bytes('b')],
          ['s/a', bytes('a')],
          ['t', bytes('t')]
        ]
      })
    )
    assert.deepEqual(ask({ entries: 's/' }), [
      ['s/a', { value: bytes('a'), version: replica.index }],
      ['s/b', { value: bytes('b'), version: replica.index }]
    ])
    assert.deepEqual(replica.copy().state.query('deliveries', { entries: '' }), ask({ entries: '' }))
  })

  it('has no effect if it is malformed', () => {
    const { replica, acquire } = fixture()
    const token = acquire(`${SOURCE} a`)
    const before = replica.state.snapshot()
    const delivery = `${SOURCE} a`
    for (const body of [
      {},
      'step',
      { step: undefined },
      { step: { reads: [] } },
      { step: { changes: [] } },
      { step: { reads: [['a']], changes: [] } },
      { step: { reads: [['a', -1]], changes: [] } },
      { step: { reads: [], changes: [[1, bytes('')]] } },
      { step: { reads: [], changes: [['a', 'text']] } },
      { step: { reads: [], changes: ['a'] } },
      { step: { delivery, reads: [], changes: [] } },
      { step: { delivery: 7, token, reads: [], changes: [] } }
    ]) {
      assert.equal(codeOf(replica.tell('deliveries', body)), 'ERR_MALFORMED', JSON.stringify(body))
    }
    assert.deepEqual(replica.state.snapshot(), before)
    assert.throws(() => replica.state.query('deliveries', {}), { code: 'ERR_MALFORMED' })
  })
})

describe('the delivery log', () => {
  it('stores consecutive IDs as one range [slow]', () => {
    const { replica, deliver, delivered } = fixture()
    told(deliver(idOf(7)))
    const before = replica.state.snapshot().length
    for (let counter = 8; counter < 3_000; counter++) told(deliver(idOf(counter, NOW + counter)))
    assert.ok(replica.state.snapshot().length < before + 20)
    for (const counter of [7, 8, 1_500, 2_999]) assert.equal(delivered(idOf(counter)), true)
    for (const counter of [6, 3_000]) assert.equal(delivered(idOf(counter)), false)
  })

  it('distinguishes sources, incarnations and counter cycles', () => {
    const { deliver, delivered } = fixture()
    told(deliver(idOf(7)))
    assert.equal(delivered(idOf(7), 'phoenix://other/agent'), false)
    assert.equal(delivered(idOf(7, NOW, 'b0123456789')), false)
    assert.equal(delivered(idOf(7, NOW + DAY)), false)
    assert.equal(delivered(idOf(7).toUpperCase()), false)
    told(deliver(idOf(7, NOW + DAY)))
    assert.equal(delivered(idOf(7, NOW + DAY)), true)
    assert.equal(delivered(idOf(7)), true)
  })

  it('handles counter wraparound', () => {
    const { replica, deliver, delivered } = fixture()
    const counters = [2 ** 32 - 2, 2 ** 32 - 1, 0, 1]
    told(deliver(idOf(counters[0]!)))
    const before = replica.state.snapshot().length
    for (const counter of counters.slice(1)) told(deliver(idOf(counter)))
    assert.equal(replica.state.snapshot().length, before)
    for (const counter of counters) assert.equal(delivered(idOf(counter)), true)
    for (const counter of [2 ** 32 - 3, 2]) assert.equal(delivered(idOf(counter)), false)
  })

  it('refuses IDs in evicted ranges to prevent duplicates [slow]', () => {
    const { replica, deliver, delivered, acquire, step } = fixture()
    const total = MAX_RANGES + 1
    for (let i = 0; i < total; i++) told(deliver(idOf(2 * i)))
    assert.equal(delivered(idOf(2 * (total - 1))), true)
    assert.equal(delivered(idOf(2 * (total - 1) - 1)), false)
    assert.equal(delivered(idOf(2 * (total - MAX_RANGES / 2))), true)
    for (const one of [replica, replica.copy()]) {
      for (const forgotten of [0, 1, 2]) {
        const question = { delivered: `${SOURCE} ${idOf(forgotten)}` }
        assert.throws(() => one.state.query('deliveries', question), { code: 'ERR_GAP' })
      }
    }
    const delivery = `${SOURCE} ${idOf(0)}`
    assert.equal(codeOf(step({ delivery, token: acquire(delivery) })), 'ERR_GAP')
    // Another source keeps its records.
    told(deliver(idOf(0), 'phoenix://other/agent'))
    assert.equal(delivered(idOf(0), 'phoenix://other/agent'), true)
  }).timeout(60_000)

  it('evicts by age if every ID has a different origin [slow]', () => {
    const { replica, deliver, delivered } = fixture()
    const id = (i: number) => idOf(i, NOW + i, `8${i.toString(16).padStart(10, '0')}`)
    for (let i = 0; i <= MAX_RANGES; i++) told(deliver(id(i)))
    const copy = replica.copy()
    for (const one of [replica, copy, copy.copy()]) {
      const delivered = (i: number) => one.state.query('deliveries', { delivered: `${SOURCE} ${id(i)}` })
      assert.throws(() => delivered(0), { code: 'ERR_GAP' })
      assert.deepEqual([delivered(1), delivered(MAX_RANGES), delivered(MAX_RANGES + 1)], [true, true, false])
    }
    // A restored replica evicts in the same order.
    const delivery = `${SOURCE} ${id(MAX_RANGES + 1)}`
    for (const one of [replica, copy]) {
      const token = told(one.tell('locks', { acquire: lockOf(delivery), waiter: 'host', ttl: 1 }))
      told(one.tell('deliveries', { step: { delivery, token, reads: [], changes: [] } }))
    }
    assert.ok(Buffer.from(replica.state.snapshot()).equals(copy.state.snapshot()))
    assert.throws(() => delivered(id(1)), { code: 'ERR_GAP' })
  }).timeout(60_000)

  it('remembers the latest custom IDs [slow]', () => {
    const { deliver, delivered, replica } = fixture()
    for (let i = 0; i < 3 * MAX_TEXTS; i++) told(deliver(`order ${i}`))
    for (const one of [replica, replica.copy()]) {
      const question = { delivered: `${SOURCE} order ${MAX_TEXTS}` }
      assert.equal(one.state.query('deliveries', question), true)
    }
    assert.equal(delivered(`order ${3 * MAX_TEXTS - 1}`), true)
    assert.equal(delivered('order 0'), false)
    assert.equal(delivered(`order ${3 * MAX_TEXTS}`), false)
  })

  it('refuses a malformed snapshot', () => {
    const page = ['9 a', 1, 1, -5, [1, 2]]
    const source = ['s', 1, -1, [page], undefined]
    for (const state of [
      [2, source, source],
      [2, source],
      [1, ['s', 1, -1, [['9 a', 1, 1, -5, [2, 1]]], undefined]],
      [1, ['s', 1, -1, [['9 a', 1, 1, -5, [1, 2, 3, 4]]], undefined]],
      [1, ['s', 1, -1, [['9 a', 1, 1, -5, [1]]], undefined]],
      [1, ['s', 1, -1, [], [['a'], []]]],
      [1, source, 'key'],
      [1, source, 'key', undefined, 1],
      [-1, source],
      7
    ]) {
      assert.throws(() => new DeliveryLog(new Locks()).restore(state), { code: 'ERR_MALFORMED' }, JSON.stringify(state))
    }
    new DeliveryLog(new Locks()).restore([1, source, 'key', bytes('a'), 1])
  })
})
