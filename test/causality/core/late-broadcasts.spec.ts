import assert from 'node:assert/strict'
import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { CausalSource } from '../../../src/causality/core/causal-source.ts'
import { LateBroadcasts } from '../../../src/causality/core/late-broadcasts.ts'
import type { CausalEffect } from '../../../src/causality/core/types.ts'

/** The publisher's clock is `lead` ms ahead. `answer` gives the ms that a query takes to reach it. */
function receiver({ lead = 0, isConnected = true, answer = (): number | 'never' => 0 } = {}) {
  const host = { alive: () => true, isConnected: () => isConnected, wallLead: () => 0, random: () => 0.5 }
  const late = new LateBroadcasts(host)
  const source = new CausalSource('publisher', 1, DeliveryPath.broadcast)
  const seen = { queries: 0, reported: [] as number[] }
  let now = 0
  let number = 0
  const sink = {
    push(effect: CausalEffect<never>) {
      if (effect.kind === 'gap') seen.reported.push(effect.number)
      if (effect.kind !== 'clock-query') return
      seen.queries++
      const delay = answer()
      if (delay !== 'never') {
        now += delay
        late.answered(source, { token: effect.query.token, time: now + lead }, now, sink)
      }
    }
  }
  return {
    seen,
    source,
    broadcast(age: number, { followsOther = true } = {}) {
      if (followsOther) late.delivered('other', ++now)
      late.delivered('publisher', now)
      late.deliveredBroadcast(source, ++number, now + lead - age)
    },
    advance(ms: number) {
      for (const end = now + ms; now < end; now += 100) late.tick(now, sink)
    }
  }
}

describe('core/causality: late broadcasts', () => {
  for (const lead of [-50_000, 0, 8_000, 50_000]) {
    it(`are told from prompt ones if the publisher's clock is ${lead} ms ahead`, () => {
      const { seen, broadcast, advance } = receiver({ lead })
      for (const age of [8_000, 10, 3_000, 2_000]) {
        broadcast(age)
        advance(11_000)
      }
      assert.deepEqual(seen.reported, [1, 3])
    })
  }

  it('cost no query without a second producer', () => {
    const { seen, broadcast, advance } = receiver()
    broadcast(8_000, { followsOther: false })
    advance(600_000)
    assert.deepEqual(seen, { queries: 0, reported: [] })
  })

  for (const [isConnected, queries] of [
    [true, 60],
    [false, 1]
  ] as const) {
    it(`cost ${queries} queries in ten busy minutes ${isConnected ? 'with' : 'without'} a connection`, () => {
      const { seen, broadcast, advance } = receiver({ isConnected })
      for (let i = 0; i < 600; i++) {
        broadcast(10)
        advance(1_000)
      }
      assert.deepEqual(seen, { queries, reported: [] })
    })
  }

  it('are reported without a connection, at once unless the clock hides them', () => {
    for (const [lead, within] of [
      [0, 100],
      [8_000, 480_000]
    ] as const) {
      const { seen, broadcast, advance } = receiver({ lead, isConnected: false })
      broadcast(8_000)
      advance(within)
      assert.deepEqual(seen.reported, [1])
    }
  })

  it('are not inferred from a delayed query', () => {
    const delays = [4_000, 2_000, 0]
    const { seen, broadcast, advance } = receiver({ answer: () => delays.shift()! })
    broadcast(1_000)
    advance(60_000)
    assert.deepEqual(seen, { queries: 3, reported: [] })
  })

  it('are assumed if a live publisher never answers', () => {
    const { seen, broadcast, advance } = receiver({ lead: 8_000, answer: () => 'never' })
    broadcast(8_000)
    advance(60_000)
    assert.deepEqual(seen, { queries: 6, reported: [1] })
  })

  it('are estimated from the fastest packet if the publisher is gone', () => {
    const { seen, source, broadcast, advance } = receiver({ lead: 8_000 })
    source.end()
    for (const age of [10, 8_000]) {
      broadcast(age)
      advance(2_000)
    }
    assert.deepEqual(seen, { queries: 0, reported: [2] })
  })
})
