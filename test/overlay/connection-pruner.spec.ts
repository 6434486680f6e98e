import assert from 'node:assert/strict'
import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import { ConnectionPruner, type ConnectionPrunerComponents } from '../../src/overlay/connection-pruner.ts'

/** Reviews idle connections once a second, and records the second of each notice and close. */
function pruning(peers: string[]) {
  const state = { now: 0, usedAt: 0, notices: [] as string[], closes: [] as string[] }
  const connected = new Set(peers)
  const member = { entries: new Map([[OVERLAY_KEY, { value: { type: 'hyparview' } }]]) }
  const pruner = new ConnectionPruner({
    host: {
      connected: () => [...connected],
      hangUpIfUnused: async (peer: string) =>
        connected.delete(peer) && state.closes.push(`${peer} ${state.now / 1_000}`)
    },
    links: { usedAt: () => state.usedAt, release: () => {} },
    membership: { member: () => member, parting() {}, isPinned: () => false },
    clock: { monotonic: () => state.now },
    neighbours: { has: () => false, release: (peer: string) => state.notices.push(`${peer} ${state.now / 1_000}`) }
  } as unknown as ConnectionPrunerComponents)
  state.usedAt = Number.NEGATIVE_INFINITY
  const runUntil = (second: number): void => {
    for (; state.now <= second * 1_000; state.now += 1_000) pruner.review()
  }
  return { state, runUntil, pruner }
}

describe('ConnectionPruner', () => {
  it('gives a peer five reviews to read the notice, and notifies two peers per review', () => {
    const { state, runUntil } = pruning(['a', 'b', 'c'])
    runUntil(60)
    assert.deepEqual(state.notices, ['a 30', 'b 30', 'c 31'])
    assert.deepEqual(state.closes, ['a 35', 'b 35', 'c 36'])
  })

  it('gives a new notice for a connection that has replaced the notified one', () => {
    const { state, runUntil, pruner } = pruning(['a'])
    runUntil(33)
    pruner.disconnected('a')
    runUntil(80)
    assert.deepEqual([state.notices, state.closes], [['a 30', 'a 64'], ['a 69']])
  })

  it('starts again if the connection is used after the notice', () => {
    const { state, runUntil } = pruning(['a'])
    runUntil(33)
    state.usedAt = state.now
    runUntil(80)
    assert.deepEqual([state.notices, state.closes], [['a 30', 'a 64'], ['a 69']])
  })
})
