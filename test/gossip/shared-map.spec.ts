import assert from 'node:assert/strict'
import { SharedMap } from '../../src/gossip/shared-map.ts'

describe('a node’s replica of a map', () => {
  it("merges a key's changes within a turn at constant cost each", () => {
    const changed = (): void => {}
    const parts = { newWriter: () => 'w/1', now: () => 1, random: () => 0, store: undefined, changed, closed: changed }
    const map = new SharedMap('last-writer-wins-map/x', parts)
    for (let i = 1; i <= 30_000; i++) map.write('counter', Uint8Array.of(i % 100))
    const [change, ...others] = map.takeUnsent()
    assert.deepEqual([change!.cell!.number, change!.over.length, others], [30_000, 29_999, []])
  })
})
