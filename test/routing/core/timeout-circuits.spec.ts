import assert from 'node:assert/strict'
import { operationOf } from '../../../protocols/jobs/operations.ts'
import { CIRCUIT } from '../../../src/routing/core/circuit-breaker.ts'
import { Router } from '../../../src/routing/core/router.ts'
import type { RoutingSettings } from '../../../src/routing/core/settings.ts'
import type { TimedCall } from '../../../src/routing/core/timeout-circuits.ts'

const CALL: TimedCall = { source: 'client', type: 'search', timeout: 100 }

function setUp(settings: Partial<RoutingSettings> = {}) {
  const events: unknown[] = []
  const self = { peer: 'self', region: undefined, zone: undefined }
  const router = new Router({ self, random: () => 1, events, defer: (task) => task(), settings })
  const member = router.add('worker', 'a', 'w1')
  function timeOut(times: number, call = CALL, began = 0): void {
    for (let i = 0; i < times; i++) router.timedOut(member, call, 100, began)
  }
  function admits(call = CALL, now = 100): boolean {
    const route = { name: 'worker', operation: operationOf('handle', call.type) }
    return router.reachable('worker', now, router.narrow(route, now, undefined, undefined, call))
  }
  return { router, timeouts: router.timeouts, events, member, target: member.target, timeOut, admits }
}

describe('TimeoutCircuits', () => {
  it('open at the fifth timeout, with an event that names the type', () => {
    const { events, timeOut, admits } = setUp()
    timeOut(4)
    assert.equal(admits(), true)
    timeOut(1)
    assert.deepEqual([admits(CALL, 1_099), admits(CALL, 1_100)], [false, true])
    assert.deepEqual(events, [
      { kind: 'circuit-opened', peer: 'a', agent: 'worker', type: 'search', failures: 5, coolDown: 1_000 }
    ])
  })

  it('admit other callers, other types and timeouts longer than any that expired', () => {
    const { timeOut, admits } = setUp()
    timeOut(1)
    timeOut(4, { ...CALL, timeout: 10 })
    const changes = [{ source: 'other' }, { type: 'count' }, { timeout: 101 }, { timeout: 100 }, { timeout: 1 }]
    assert.deepEqual(
      changes.map((change) => admits({ ...CALL, ...change })),
      [true, true, true, false, false]
    )
  })

  it('ignore the timeouts of calls that began before an answered call', () => {
    const { router, timeouts, member, timeOut } = setUp()
    router.report(member, 'success', 60, 50)
    timeOut(5, CALL, 49)
    assert.equal(timeouts.all.size, 0)
  })

  it('close after a successful probe, and are deleted after a window of successes', () => {
    const { timeouts, target, timeOut, admits } = setUp()
    timeOut(5)
    const breaker = timeouts.of(target, CALL)!
    breaker.enter(1_100)
    assert.equal(admits(CALL, 1_100), false)
    timeouts.ended(target, CALL, 'neutral')
    assert.equal(admits(CALL, 1_100), true, 'an inconclusive probe frees its slot')
    breaker.enter(1_100)
    timeouts.ended(target, CALL, 'success')
    assert.equal(breaker.state, 'closed')
    for (let i = 0; i < CIRCUIT.window; i++) timeouts.ended(target, CALL, 'success')
    assert.deepEqual([timeouts.all.size, target.group.timeoutCircuits], [0, 0])
  })

  it('evict the least recently failed circuit at maxCircuits', () => {
    const { timeouts, target, timeOut } = setUp({ maxCircuits: 2 })
    for (const source of 'abac') timeOut(1, { ...CALL, source })
    const kept = [...'abc'].filter((source) => timeouts.of(target, { ...CALL, source }) !== undefined)
    assert.deepEqual([kept, timeouts.all.size, target.group.timeoutCircuits], [['a', 'c'], 2, 2])
  })

  it('are deleted with their target, and not recreated by a late timeout', () => {
    const { router, timeouts, timeOut } = setUp()
    timeOut(5)
    router.removePeer('a')
    timeOut(1)
    assert.equal(timeouts.all.size, 0)
  })
})
