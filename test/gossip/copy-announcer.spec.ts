import assert from 'node:assert/strict'
import { CopyAnnouncer } from '../../src/gossip/copy-announcer.ts'
import type { SharedMap } from '../../src/gossip/shared-map.ts'
import type { StoredCopies } from '../../src/membership/stored-copies.ts'

describe('the announcements of a map that 20 nodes store', () => {
  it('are about one a round while it changes, cover its last change within two rounds, and then end', () => {
    const map = { id: 'flags', savedProgress: 1 } as SharedMap
    const entries = new Array<number>(20).fill(0)
    let updates = 0
    const holders = entries.map((_, i) => {
      const holdAt = (_item: string, progress: number): void => {
        entries[i] = progress
        updates++
      }
      const liveProgress = (): number => Math.max(...entries.toSpliced(i, 1))
      return new CopyAnnouncer(map, { holdAt, liveProgress } as unknown as StoredCopies)
    })
    const updatesIn = (rounds: number, changesPerTurn: number): number => {
      updates = 0
      for (let turn = 0; turn < rounds * holders.length; turn++) {
        map.savedProgress += changesPerTurn
        holders[turn % holders.length]!.round()
      }
      return updates
    }
    assert.equal(updatesIn(1, 0), 20)
    assert.ok(updatesIn(100, 1) <= 120)
    updatesIn(2, 0)
    assert.equal(Math.max(...entries), map.savedProgress)
    assert.equal(updatesIn(100, 0), 0)
  })
})
