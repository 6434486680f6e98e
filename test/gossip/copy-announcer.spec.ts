import assert from 'node:assert/strict'
import type { CopySummary } from '../../protocols/overlay/messages.ts'
import { CopyAnnouncer } from '../../src/gossip/copy-announcer.ts'

const copyOf = (size: number) => ({ summary: { floor: 0, size, heads: [] }, version: size })

describe('the announcements of a stored map', () => {
  it('are about one a round among 20 holders, cover the last change within two rounds, and then end', () => {
    const map = { id: 'flags', saved: copyOf(1) }
    const entries = new Array<number>(20).fill(0)
    let updates = 0
    const holders = entries.map((_, i) => {
      const holdAt = (_item: string, { size }: CopySummary): void => {
        entries[i] = size
        updates++
      }
      const largestLive = (): CopySummary => copyOf(Math.max(...entries.toSpliced(i, 1))).summary
      return new CopyAnnouncer(map as never, { holdAt, largestLive } as never)
    })
    const updatesIn = (rounds: number, changesPerTurn: number): number => {
      updates = 0
      for (let turn = 0; turn < rounds * holders.length; turn++) {
        map.saved = copyOf(map.saved.version + changesPerTurn)
        holders[turn % holders.length]!.round(false)
      }
      return updates
    }
    assert.equal(updatesIn(1, 0), 20)
    assert.ok(updatesIn(100, 1) <= 120)
    updatesIn(2, 0)
    assert.equal(Math.max(...entries), map.saved.version)
    assert.equal(updatesIn(100, 0), 0)
  })

  it('name only what a ready peer has confirmed, also while the map keeps changing', () => {
    const map = { id: 'flags', saved: copyOf(1), replica: { confirmed: 0 } }
    const sizes: number[] = []
    const holdAt = (_item: string, { size }: CopySummary): void => void sizes.push(size)
    const announcer = new CopyAnnouncer(map as never, { holdAt, largestLive() {} } as never)
    for (const size of [2, 3, 4]) {
      map.saved = copyOf(size)
      announcer.round(true)
    }
    assert.deepEqual(sizes, [])
    map.replica.confirmed = 3
    announcer.confirmed()
    assert.deepEqual(sizes, [2])
  })
})
