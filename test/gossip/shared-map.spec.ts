import assert from 'node:assert/strict'
import { SharedMap } from '../../src/gossip/shared-map.ts'

describe('a node’s replica of a map', () => {
  it("merges a key's changes within a turn at constant cost each [slow]", () => {
    const changed = (): void => {}
    const parts = { newWriter: () => 'w/1', now: () => 1, random: () => 0, store: undefined, changed, closed: changed }
    const map = new SharedMap('last-writer-wins-map/x', parts)
    for (let i = 1; i <= 30_000; i++) map.write('counter', Uint8Array.of(i % 100))
    const [change, ...others] = map.takeUnsent()
    assert.deepEqual([change!.cell!.number, change!.over.length, others], [30_000, 29_999, []])
  })

  it('gives a watcher the latest change of each key, however reads and writes interleave', async () => {
    const changed = (): void => {}
    const parts = { newWriter: () => 'w/1', now: () => 1, random: () => 0, store: undefined, changed, closed: changed }
    const map = new SharedMap('last-writer-wins-map/x', parts)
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
})
