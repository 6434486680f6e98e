import assert from 'node:assert/strict'
import { createMesh } from '../../../src/testing/index.ts'

/** Counts the steps of all iterations over maps and sets during `run`. */
async function stepsOf(run: () => Promise<unknown>): Promise<number> {
  const prototypes = [new Map().keys(), new Set().keys()].map((iterator) => Object.getPrototypeOf(iterator))
  const originals = prototypes.map(({ next }) => next)
  let steps = 0
  for (const [i, prototype] of prototypes.entries()) {
    prototype.next = function () {
      steps++
      return originals[i].call(this)
    }
  }
  try {
    await run()
  } finally {
    for (const [i, prototype] of prototypes.entries()) prototype.next = originals[i]
  }
  return steps
}

/** The steps of each operation beside `count` idle members and as many vacancies. */
async function costs(count: number, queueOf: (i: number) => string): Promise<Record<string, number>> {
  await using mesh = await createMesh({ nodes: 1 })
  const agent = await mesh.nodes[0]!.agent('worker')
  let handled = 0
  const join = (i: number) => agent.subscribe(`tenant.${i}`, () => void handled++, { queue: queueOf(i) })
  const members = Array.from({ length: 2 * count }, (_, i) => join(i))
  await Promise.all(members.map(({ ready }) => ready))
  await Promise.all(members.splice(count).map((member) => member.close()))
  await mesh.advance(5_000)
  const withTicks = (run: () => Promise<unknown>) => stepsOf(() => run().then(() => mesh.advance(2_000)))
  const steps = {
    join: await withTicks(() => join(2 * count).ready),
    publish: await withTicks(() => agent.publish('tenant.0', 1)),
    leave: await withTicks(() => members[1]!.close()),
    idle: await withTicks(async () => {})
  }
  assert.equal(handled, 1)
  return steps
}

describe('the cost of queue groups', () => {
  const layouts = { 'topics in one group': () => 'workers', 'groups of one topic': (i: number) => `workers-${i}` }
  for (const [name, queueOf] of Object.entries(layouts)) {
    it(`does not grow with the number of idle ${name} [slow]`, async () => {
      // Both sizes fill the announcement of vacancies.
      const [few, many] = [await costs(300, queueOf), await costs(1_500, queueOf)]
      for (const [operation, steps] of Object.entries(many))
        assert.ok(steps <= few[operation]! + 100, `${operation}: ${few[operation]} steps, then ${steps}`)
    })
  }
})
