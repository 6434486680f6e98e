import assert from 'node:assert/strict'
import { operationId, operationOf } from '../../../protocols/jobs/operations.ts'
import type { RouteConstraints } from '../../../src/routing/core/route-constraints.ts'
import { type Route, Router } from '../../../src/routing/core/router.ts'
import { seeded } from '../../base/core/seeded.ts'

const routeOf = (type: string): Route => ({ name: 'worker', operation: operationOf('receive', type) })
const RESIZE = routeOf('resize')

/** Maps instances to the types that they announce. The first letter of an instance names its node. */
function setUp(pool: Record<string, string[] | undefined>) {
  const events: unknown[] = []
  const self = { peer: 'self', region: undefined, zone: undefined }
  const router = new Router({ self, random: seeded(1), events, defer: (task) => task() })
  for (const [instance, types] of Object.entries(pool)) {
    const operations = types && new Set(types.map((type) => operationId('receive', type)))
    router.add('worker', instance[0]!, instance, undefined, true, operations)
  }
  const member = (instance: string) => router.group('worker')!.member(instance[0]!, instance)!
  /** The instances that get any of 200 jobs. */
  function chosen(job: { route?: Route; now?: number; failedOn?: string[]; constraints?: RouteConstraints } = {}) {
    const { route = RESIZE, now = 0, failedOn, constraints } = job
    const choose = () => router.choose('worker', undefined, now, router.narrow(route, now, constraints, failedOn))
    return [...new Set(Array.from({ length: 200 }, () => choose()?.instance))].sort()
  }
  function eject(instance: string): void {
    for (let i = 0; i < 5; i++) router.handled(member(instance), RESIZE, true, 0)
  }
  return { router, events, member, chosen, eject }
}

describe('the candidates for a job', () => {
  it('leave the constraints unchanged in a healthy pool of equal workers', () => {
    const { router } = setUp({ a: ['resize'], b: ['resize'] })
    const constraints = { key: 'k' }
    assert.equal(router.narrow(RESIZE, 0, constraints), constraints)
    assert.equal(router.narrow(RESIZE, 0, undefined, []), undefined)
  })

  it('are the instances that announce the type, a catch-all handler or nothing', () => {
    const { chosen } = setUp({ a: ['resize'], b: ['crop'], c: ['*'], d: undefined, e: [] })
    assert.deepEqual(chosen(), ['a', 'c', 'd'])
  })

  it('fall back to instances without handlers, and then to all', () => {
    assert.deepEqual(setUp({ a: ['crop'], b: [] }).chosen(), ['b'])
    assert.deepEqual(setUp({ a: ['crop'], b: ['blur'] }).chosen(), ['a', 'b'])
  })

  it('exclude an instance for 5 s after it answers that it lacks the handler', () => {
    const { router, member, chosen } = setUp({ a: undefined, b: undefined })
    router.lacks(member('a'), RESIZE, false, 0)
    assert.deepEqual(chosen({ now: 4_999 }), ['b'])
    assert.deepEqual(chosen({ route: routeOf('crop') }), ['a', 'b'])
    assert.deepEqual(chosen({ now: 5_000 }), ['a', 'b'])
  })

  it('exclude an ejected worker, for that type only', () => {
    const { events, chosen, eject } = setUp({ a: ['*'], b: ['*'] })
    eject('a')
    assert.deepEqual(events, [{ kind: 'worker-ejected', agent: 'worker', type: 'resize', peer: 'a', duration: 10_000 }])
    assert.deepEqual(chosen({ now: 9_999 }), ['b'])
    assert.deepEqual(chosen({ route: routeOf('crop') }), ['a', 'b'])
    assert.deepEqual(chosen({ now: 10_000 }), ['a', 'b'])
  })

  it('include an ejected worker if no other is reachable', () => {
    const { router, member, chosen, eject } = setUp({ a: ['*'], b: ['*'] })
    eject('a')
    for (let i = 0; i < 5; i++) router.report(member('b'), 'failure', 0)
    assert.deepEqual(chosen(), ['a'])
  })

  it('exclude a node once all its instances have failed the job, unless that leaves none', () => {
    const { chosen } = setUp({ a1: ['*'], a2: ['*'], b: ['*'] })
    assert.deepEqual(chosen({ failedOn: ['a', 'b'] }), ['a1', 'a2'])
    assert.deepEqual(chosen({ failedOn: ['a', 'a'] }), ['b'])
    assert.deepEqual(chosen({ failedOn: ['a', 'a', 'b'] }), ['a1', 'a2', 'b'])
  })

  it('move a key to an instance that handles the type', () => {
    const { chosen } = setUp({ a: ['crop'], b: ['resize'], c: ['crop'] })
    for (const key of 'klmnopqr') assert.deepEqual(chosen({ constraints: { key } }), ['b'])
  })

  it('keep a key with its owner after a failure or an ejection', () => {
    const { chosen, eject } = setUp({ a: ['*'], b: ['*'], c: ['*'] })
    const constraints = { key: 'k' }
    const owner = chosen({ constraints })[0]!
    eject(owner)
    assert.deepEqual(chosen({ constraints, failedOn: [owner] }), [owner])
  })
})
