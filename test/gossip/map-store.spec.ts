import assert from 'node:assert/strict'
import { CausalContext } from '../../src/gossip/core/causal-context.ts'
import { ObservedRemoveMap } from '../../src/gossip/core/observed-remove-map.ts'
import { MapStore, storedMaps } from '../../src/gossip/map-store.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'

const ID = 'last-writer-wins-map/x'

describe('a map on disk', () => {
  it('restores seen ranges, at a write cost independent of the writer count', async () => {
    const store = createMemoryStore()
    const map = new ObservedRemoveMap((key) => disk.touch(key))
    const disk = new MapStore(store, ID, map)
    await disk.load()
    for (let i = 0; i < 1_000; i++) {
      map.write(`writer-${i}`, 'x', Uint8Array.of(1), i)
      map.write(`writer-${i}`, 'x', undefined, i)
    }
    await disk.save(7)
    let written = 0
    const { write } = store
    store.write = (changes) => {
      for (const { value } of changes) written += value?.length ?? 0
      return write.call(store, changes)
    }
    map.write('writer-0', 'x', Uint8Array.of(2), 1)
    await disk.save(7)
    assert.ok(written < 200, `${written} bytes`)
    const again = new ObservedRemoveMap()
    const loaded = new MapStore(store, ID, again)
    assert.deepEqual([await loaded.load(), loaded.summary], [7, disk.summary])
    assert.equal(again.sum, map.sum)
  })

  it('replaces the rows of old writers with the floor', async () => {
    const store = createMemoryStore()
    const map = new ObservedRemoveMap((key) => disk.touch(key), undefined, new CausalContext(8))
    const disk = new MapStore(store, ID, map)
    await disk.load()
    for (let i = 1; i <= 50; i++) {
      map.write(`peer/1/${i}`, `key-${i % 20}`, Uint8Array.of(1), i)
      map.context.compact()
      await disk.save(0, 1)
    }
    assert.ok(store.keys('gossip/').length <= 20 + 8 + 1)
    const again = new ObservedRemoveMap()
    await new MapStore(store, ID, again).load()
    assert.deepEqual([again.size, again.sum, storedMaps(store)], [20, map.sum, [ID]])
  })
})
