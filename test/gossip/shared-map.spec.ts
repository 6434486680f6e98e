import assert from 'node:assert/strict'
import { MAX_KEYS } from '../../protocols/gossip/constants.ts'
import type { ReplicaInput } from '../../src/gossip/core/map-replica.ts'
import { SharedMap } from '../../src/gossip/shared-map.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import type { Store } from '../../src/storage/types.ts'
import { seeded } from '../base/core/seeded.ts'

let incarnations = 0

function replicaOf(peer: string, now = (): number => 1_000, store?: Store): SharedMap {
  const nothing = async (): Promise<void> => {}
  const map = new SharedMap('last-writer-wins-map/x', {
    peer,
    skew: 100,
    newIncarnation: () => ++incarnations,
    now,
    random: seeded(++incarnations),
    changed: nothing,
    isCurrent: () => true,
    closed: nothing,
    ready: nothing,
    flush: nothing
  })
  map.open()
  if (store !== undefined) map.persist(store)
  return map
}

/** Runs one comparison to its end. */
function compare(a: SharedMap, b: SharedMap): void {
  const queue: [SharedMap, ReplicaInput][] = [[a, { kind: 'offer', to: 'other' }]]
  for (const [map, input] of queue) {
    for (const effect of map.handle(input))
      if ('message' in effect)
        queue.push([map === a ? b : a, { kind: 'receive', from: 'other', message: effect.message }])
  }
}

const contentsOf = ({ state }: SharedMap): string[] => Array.from(state.cells(), ({ key, value }) => key + value).sort()

describe('a node’s replica of a map', () => {
  it("merges a key's changes within a turn at constant cost each [slow]", () => {
    const map = replicaOf('w')
    for (let i = 1; i <= 30_000; i++) map.write('counter', Uint8Array.of(i % 100))
    const [change, ...others] = map.takeUnsent()
    assert.deepEqual([change!.cell!.number, change!.over.length, others], [30_000, 29_999, []])
  })

  it('gives a watcher the latest change of each key, however reads and writes interleave', async () => {
    const map = replicaOf('w')
    const watch = map.watch((key, cell) => `${key}${cell?.value[0]}`)
    const write = (keys: string, value: number): void => {
      for (const key of keys) map.write(key, Uint8Array.of(value))
    }
    const read = async (count: number): Promise<unknown[]> =>
      (await Promise.all(Array.from({ length: count }, () => watch.next()))).map(({ value }) => value)
    write('abc', 1)
    assert.deepEqual(await read(1), ['a1'])
    write('ac', 2)
    assert.deepEqual(await read(3), ['b1', 'c2', 'a2'])
    write('b', 3)
    assert.deepEqual(await read(1), ['b3'])
  })

  it('applies early writes to the values that arrive later, unless those are newer', () => {
    let time = 1_000
    const [holder, early] = [replicaOf('holder', () => time), replicaOf('early', () => 2_000)]
    for (const key of 'abc') holder.write(key, Uint8Array.of(1))
    time = 2_050
    for (const key of 'de') holder.write(key, Uint8Array.of(1))
    time = 9_000_000
    holder.write('f', Uint8Array.of(1))
    for (const key of 'bcdf') early.write(key, Uint8Array.of(2))
    for (const key of 'ace') early.write(key, undefined)
    compare(early, holder)
    assert.equal(early.unconfirmed, 3)
    early.becomeReady()
    compare(early, holder)
    assert.deepEqual([contentsOf(holder), early.unconfirmed], [['b2', 'd1', 'e1', 'f2'], 0])
  })

  it('replaces its stored values with the writes made before the load, whatever the clock says', async () => {
    const store = createMemoryStore()
    const before = replicaOf('w', () => 5_000, store)
    for (const key of 'abc') before.write(key, Uint8Array.of(1))
    await before.save()
    const after = replicaOf('w', () => 1_000, store)
    after.write('a', Uint8Array.of(2))
    after.write('b', undefined)
    await after.save()
    const again = replicaOf('w', undefined, store)
    await again.load()
    assert.deepEqual([contentsOf(again), after.unsafe], [['a2', 'c1'], 0])
  })

  for (const isRestarted of [false, true]) {
    it(`adopts a copy with a higher floor, and keeps its unshared writes (restarted: ${isRestarted})`, async () => {
      let time = 1_000
      const store = createMemoryStore()
      const live = replicaOf('live', () => time)
      let away = replicaOf('away', () => time, store)
      await away.load()
      for (const map of [live, away]) map.becomeReady()
      for (const key of ['kept', 'deleted', 'dropped']) away.write(key, Uint8Array.of(1))
      compare(away, live)
      time++
      for (const key of ['unshared', 'rival']) away.write(key, Uint8Array.of(2))
      away.write('dropped', undefined)
      await away.save()
      time++
      live.write('deleted', undefined)
      live.state.context.merge([], 50_000)
      live.write('rival', Uint8Array.of(3))
      if (isRestarted) away = replicaOf('away', () => time + 5, store)
      await away.load()
      compare(away, live)
      compare(away, live)
      const all = ['kept1', 'rival3', 'unshared2']
      assert.deepEqual([contentsOf(live), contentsOf(away), away.unconfirmed], [all, all, 0])
    })
  }

  it('fails reads and watchers while the writes of peers do not fit', async () => {
    const map = replicaOf('w')
    const reading = map.watch((key) => key)
    const value = new Uint8Array(60_000)
    const cells = Array.from({ length: 2_300 }, (_, i) => ({ key: `${i}`, writer: 'x', number: i + 1, time: 1, value }))
    map.merge(cells.map((cell) => ({ key: cell.key, cell, over: [] })))
    assert.throws(() => map.read(), { code: 'ERR_LIMIT' })
    await assert.rejects(reading.next(), { code: 'ERR_LIMIT' })
    assert.equal(map.write('1', undefined), true)
  })

  it('fails a watcher that falls too far behind', async () => {
    const watch = replicaOf('w').watch((key) => key)
    for (let i = 0; i <= 4 * MAX_KEYS; i++) watch.push(`${i}`, undefined)
    await assert.rejects(watch.next(), { code: 'ERR_LIMIT' })
  })
})
