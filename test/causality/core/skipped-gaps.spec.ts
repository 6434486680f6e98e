import assert from 'node:assert/strict'
import { DestinationKind } from '../../../protocols/causality/constants.ts'
import type { IncomingStamp } from '../../../protocols/causality/messages.ts'
import { CausalOrder } from '../../../src/causality/core/order.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'

function receiver(waiting = 10) {
  const host = {
    self: 'self',
    epoch: 1,
    wants: () => true,
    alive: () => true,
    retained: () => false,
    unreceived: () => 0
  }
  const order = new CausalOrder<string>(host, { gapTimeout: 5_000, waiting, waitingBytes: 1_000 })
  const effects: CausalEffect<string>[] = []
  let now = 0
  return {
    /** A name such as `a2` stands for message 2 of producer `a`. */
    get(name: string, ...after: string[]): void {
      const to = { kind: DestinationKind.host, destination: 'self', epoch: 1, role: 0 }
      const changes = after.map(([producer, number]) => ({ ...to, producer, number: Number(number) }))
      const number = Number(name[1])
      const stamp = { epoch: 1, number, previous: number - 1, changes, count: changes.length }
      assert.equal(order.arrive(stamp as unknown as IncomingStamp, name[0]!, name, 1, now, effects), false)
    },
    pass(ms: number): void {
      for (const end = now + ms; now < end; now += 100) order.handle({ kind: 'tick' }, now, effects)
    },
    released: () => effects.flatMap((one) => (one.kind === 'deliver' || one.kind === 'late' ? [one.item] : []))
  }
}

describe("skipping a causal gap keeps each producer's order", () => {
  it('if an earlier message waits for several gaps in turn', () => {
    const { get, pass, released } = receiver()
    get('a1', 'b1', 'c1')
    get('a2')
    pass(11_000)
    assert.deepEqual(released(), ['a1', 'a2'])
  })

  it('if the buffer is full', () => {
    const { get, pass, released } = receiver(2)
    get('a2')
    pass(100)
    get('a1', 'b1')
    get('a3')
    assert.deepEqual(released(), ['a1', 'a2', 'a3'])
  })

  it('if invalid dependencies form a cycle', () => {
    const { get, pass, released } = receiver()
    get('a1', 'b2')
    get('b1', 'a2')
    for (const name of ['a2', 'b2', 'a3', 'b3']) get(name)
    pass(11_000)
    const byProducer = released().sort((a, b) => a[0]!.localeCompare(b[0]!))
    assert.deepEqual(byProducer, ['a1', 'a2', 'a3', 'b1', 'b2', 'b3'])
  })
})
