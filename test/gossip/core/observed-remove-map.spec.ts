import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { MAX_SIBLINGS } from '../../../protocols/gossip/constants.ts'
import type { MapChange } from '../../../protocols/gossip/messages.ts'
import { CausalContext } from '../../../src/gossip/core/causal-context.ts'
import { ObservedRemoveMap } from '../../../src/gossip/core/observed-remove-map.ts'

const value = (number: number): Uint8Array => Uint8Array.of(number)

const seenBy = ({ context }: ObservedRemoveMap) =>
  Array.from(context.writers(), (writer) => [writer, context.rangesOf(writer)])

/** The observable state: live and seen writes. */
function stateOf(map: ObservedRemoveMap): object {
  const cells = [...map.cells()].flatMap(({ key }) => map.liveWrites(key))
  return {
    cells: cells.map(({ key, writer, number, value }) => `${key}=${value} by ${writer} ${number}`).sort(),
    seen: seenBy(map)
      .map(([writer, ranges]) => `${writer}: ${ranges}`)
      .sort(),
    floor: map.context.floor,
    size: map.size,
    bytes: map.bytes,
    sum: map.sum
  }
}

/** Merges one replica into another. */
function merge(into: ObservedRemoveMap, from: ObservedRemoveMap): ObservedRemoveMap {
  const answer = (isDetailed: boolean) => from.answer(into.digest(isDetailed), Number.POSITIVE_INFINITY, 0)
  const { cells, ...census } = answer(answer(false).extent === 'none')
  for (const cell of cells) into.join({ key: cell.key, cell, over: [] })
  into.take(census)
  return into
}

const copyOf = (map: ObservedRemoveMap): ObservedRemoveMap => merge(new ObservedRemoveMap(), map)

const WRITERS = ['a/1/1', 'b/1/2', 'c/1/3'] as const
const step = fc.record({
  at: fc.constantFrom(0, 1, 2),
  action: fc.constantFrom('set', 'set', 'delete', 'hear', 'merge', 'age'),
  key: fc.constantFrom('x', 'y', 'z'),
  /** Clocks are arbitrary. */
  time: fc.integer({ min: 0, max: 5 }),
  other: fc.nat()
})
const history = fc.array(step, { maxLength: 40 })

/** Three replicas after random writes, reordered changes and merges. */
function play(steps: readonly (typeof step extends fc.Arbitrary<infer T> ? T : never)[]) {
  const maps = WRITERS.map(() => new ObservedRemoveMap())
  const changes: MapChange[] = []
  for (const [i, { at, action, key, time, other }] of steps.entries()) {
    const map = maps[at]!
    if (action === 'merge') merge(map, maps[other % maps.length]!)
    else if (action === 'age') map.context.age()
    else if (action === 'hear') {
      if (changes.length > 0) map.join(changes[other % changes.length]!)
    } else {
      const change = map.write(WRITERS[at]!, key, action === 'set' ? value(i) : undefined, time)
      if (change !== undefined) changes.push(change)
    }
  }
  return { maps: maps as [ObservedRemoveMap, ObservedRemoveMap, ObservedRemoveMap], changes }
}

describe('an observed-remove map', () => {
  it('has a commutative, associative and idempotent merge [slow]', () => {
    fc.assert(
      fc.property(history, fc.array(fc.nat(3), { maxLength: 3 }), (steps, floors) => {
        const { maps } = play(steps)
        const [a, b, c] = maps
        for (const [i, floor] of floors.entries()) maps[i]!.context.merge([], floor)
        assert.equal(
          a.sum === b.sum,
          isDeepStrictEqual({ ...stateOf(a), sum: 0 }, { ...stateOf(b), sum: 0 }),
          'the fingerprint covers the state'
        )
        const ab = merge(copyOf(a), b)
        assert.deepEqual(stateOf(ab), stateOf(merge(copyOf(b), a)), 'commutative')
        assert.deepEqual(stateOf(merge(copyOf(ab), c)), stateOf(merge(copyOf(a), merge(copyOf(b), c))), 'associative')
        assert.deepEqual(stateOf(merge(copyOf(ab), ab)), stateOf(ab), 'idempotent')
        assert.deepEqual(stateOf(merge(copyOf(ab), a)), stateOf(ab), 'absorbing')
      }),
      { numRuns: 2_000 }
    )
  })

  it('converges from reordered and duplicated deltas [slow]', () => {
    fc.assert(
      fc.property(history, fc.infiniteStream(fc.nat()), (steps, order) => {
        const { maps, changes } = play(steps)
        const merged = merge(merge(copyOf(maps[0]), maps[1]), maps[2])
        const shuffled = [...changes, ...changes.slice(0, 5)]
          .map((change) => ({ change, at: order.next().value }))
          .sort((x, y) => x.at - y.at)
        const heard = new ObservedRemoveMap()
        for (const { change } of shuffled) heard.join(change)
        assert.deepEqual(stateOf(heard), stateOf(merged))
      }),
      { numRuns: 2_000 }
    )
  })

  it('orders writes causally, and uses timestamps only for concurrent ones', () => {
    const [early, late] = [new ObservedRemoveMap(), new ObservedRemoveMap()]
    early.write('early', 'x', value(1), 10)
    late.write('late', 'x', value(2), 1_000_000)
    merge(early, late)
    assert.deepEqual([...early.get('x')!.value, early.liveWrites('x').length], [2, 2])
    const change = early.write('early', 'x', value(3), 20)!
    late.join(change)
    for (const map of [early, late]) assert.deepEqual([...map.get('x')!.value, map.liveWrites('x').length], [3, 1])
  })

  it('keeps a write that is concurrent with a deletion', () => {
    const [one, other] = [new ObservedRemoveMap(), new ObservedRemoveMap()]
    other.join(one.write('one', 'x', value(1), 1)!)
    const deletion = one.write('one', 'x', undefined, 9)!
    other.write('other', 'x', value(2), 2)
    other.join(deletion)
    assert.deepEqual([...merge(one, other).get('x')!.value], [2])
    assert.equal(one.write('one', 'y', undefined, 1), undefined)
  })

  it('keeps one range per writer instead of tombstones', () => {
    const map = new ObservedRemoveMap()
    for (let i = 0; i < 10_000; i++) {
      map.write('a', `key-${i}`, value(i), i)
      map.write('a', `key-${i}`, undefined, i)
    }
    assert.deepEqual([map.size, map.bytes, seenBy(map)], [0, 0, [['a', [1, 20_000]]]])
  })

  it("does not delete peers' writes when it is full", () => {
    const [large, small] = [new ObservedRemoveMap(), new ObservedRemoveMap(undefined, { writes: 10, bytes: 1_000 })]
    for (let i = 0; i < 20; i++) large.write('a', `key-${i}`, value(i), i)
    merge(small, large)
    assert.deepEqual([small.size, small.isOverfull], [10, true])
    merge(large, small)
    assert.equal(large.size, 20)
    for (let i = 5; i < 20; i++) large.write('a', `key-${i}`, undefined, i)
    merge(merge(small, large), large)
    assert.deepEqual([small.sum, small.isOverfull], [large.sum, false])
  })

  it('exchanges data proportional to the difference', () => {
    const map = new ObservedRemoveMap()
    for (let i = 0; i < 5_000; i++) map.write('a', `key-${i}`, value(i), i)
    const other = copyOf(map)
    for (let i = 0; i < 3; i++) map.write('a', `key-${i}`, value(0), i)
    map.write('a', 'key-9', undefined, 1)
    const { cells, buckets } = map.answer(other.digest(false), Number.POSITIVE_INFINITY, 0)
    assert.equal(cells.length, 3)
    assert.ok(buckets.length <= 4 && buckets.every(({ dots }) => dots.length < 60))
  })

  it('keeps only the latest concurrent writes', () => {
    const [one, other] = [new ObservedRemoveMap(), new ObservedRemoveMap()]
    const writes = Array.from({ length: 2 * MAX_SIBLINGS }, (_, i) => {
      return new ObservedRemoveMap().write(`writer-${i}`, 'x', value(i), (i * 7) % (2 * MAX_SIBLINGS))!
    })
    for (const change of writes) one.join(change)
    for (const change of writes.reverse()) other.join(change)
    assert.equal(one.liveWrites('x').length, MAX_SIBLINGS)
    assert.equal(one.get('x')!.time, 2 * MAX_SIBLINGS - 1)
    merge(one, other)
    merge(other, one)
    assert.deepEqual(stateOf(one), stateOf(other))
    assert.equal(one.get('x')!.time, 2 * MAX_SIBLINGS - 1)
  })

  it('passes on a deletion through a replica that never saw the write', () => {
    const [deleter, relay] = [new ObservedRemoveMap(), new ObservedRemoveMap()]
    deleter.write('a', 'x', value(1), 1)
    const absent = copyOf(deleter)
    deleter.write('a', 'x', undefined, 2)
    assert.notEqual(relay.sum, deleter.sum)
    merge(merge(relay, deleter), absent)
    assert.deepEqual([relay.size, merge(absent, relay).size], [0, 0])
  })

  it('bounds its rows without losing a value or a deletion', () => {
    const map = new ObservedRemoveMap(undefined, undefined, new CausalContext(16))
    map.write('a/1/1', 'deleted', value(1), 1)
    const absent = copyOf(map)
    map.write('a/1/1', 'deleted', undefined, 2)
    for (let i = 2; i < 100; i++) {
      map.write(`a/1/${i}`, `key-${i}`, value(i), i)
      map.context.compact()
      assert.ok(seenBy(map).length <= 16)
    }
    merge(map, absent)
    assert.deepEqual([map.size, map.get('deleted')], [98, undefined])
    assert.deepEqual(stateOf(merge(absent, map)), stateOf(map))
    assert.deepEqual(stateOf(copyOf(map)), stateOf(map))
  })
})
