import assert from 'node:assert/strict'
import { ObservedRemoveMap } from '../../src/gossip/core/observed-remove-map.ts'
import { MapStore } from '../../src/gossip/map-store.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'

const ID = 'last-writer-wins-map/x'

describe('a map on disk', () => {
  it('restores seen ranges, at a write cost independent of the writer count', async () => {
    const store = createMemoryStore()
    const map = new ObservedRemoveMap((key) => disk.touch(key))
    const disk = new MapStore(store, ID, map)
    for (let i = 0; i < 1_000; i++) {
      map.write(`writer-${i}`, 'x', Uint8Array.of(1), i)
      map.write(`writer-${i}`, 'x', undefined, i)
    }
    await disk.save(true)
    let written = 0
    const { writeLater } = store
    store.writeLater = (changes) => {
      for (const { value } of changes) written += value?.length ?? 0
      writeLater.call(store, changes)
    }
    map.write('writer-0', 'x', Uint8Array.of(2), 1)
    await disk.save(true)
    assert.ok(written < 100, `${written} bytes`)
    const again = new ObservedRemoveMap()
    await new MapStore(store, ID, again).load()
    const [seen, had] = [again, map].map((one) => [...one.seen()].sort(([a], [b]) => (a < b ? -1 : 1)))
    assert.deepEqual([again.sum, seen], [map.sum, had])
  })

  it('syncs periodically to bound its set of unsynced keys [slow]', async () => {
    const store = createMemoryStore()
    let synced = 0
    store.sync = async () => void synced++
    const map = new ObservedRemoveMap((key) => disk.touch(key))
    const disk = new MapStore(store, ID, map)
    for (let i = 0; i < 10_000; i++) {
      map.write('writer', `${i}`, Uint8Array.of(1), i)
      map.write('writer', `${i}`, undefined, i)
      await disk.save(false)
    }
    assert.equal(synced, 2)
  })
})
