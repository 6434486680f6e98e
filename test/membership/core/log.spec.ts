import assert from 'node:assert/strict'
import fc from 'fast-check'
import { encodeMessage } from '../../../protocols/overlay/codec.ts'
import { pack } from '../../../protocols/overlay/pack.ts'
import { toDeltas } from '../../../src/membership/core/chunks.ts'
import { MembershipMachine } from '../../../src/membership/core/machine.ts'
import { suspicionTimeout } from '../../../src/membership/core/suspicion.ts'
import { outranks } from '../../../src/membership/core/view/claim.ts'
import { estimateSize } from '../../../src/membership/core/view/encoded-size.ts'
import { EntryLog, sizeOf } from '../../../src/membership/core/view/log.ts'
import { MemberEntry } from '../../../src/membership/core/view/member-entry.ts'
import { codePoint } from '../../kit/code-points.ts'
import { sign } from './network.ts'

const key = fc.constantFrom('a', 'b', 'c', 'd')
const value = fc.option(fc.nat(9), { nil: undefined })

describe('entry log', () => {
  it('matches a plain list of changes', () => {
    fc.assert(
      fc.property(fc.array(fc.tuple(key, value), { maxLength: 120 }), fc.nat(120), (changes, since) => {
        const log = new EntryLog()
        const dumb = changes.map(([key, value], i) => ({ key, value, version: i + 1 }))
        for (const entry of dumb) log.put(entry, 0)
        const newest = dumb.filter((entry) => !dumb.some((e) => e.key === entry.key && e.version > entry.version))
        assert.deepEqual(
          [...log.since(since)],
          newest.filter((entry) => entry.version > since)
        )
        const live = newest.filter((entry) => entry.value !== undefined)
        assert.deepEqual(new Map(log.live), new Map(live.map((entry) => [entry.key, entry])))
        assert.equal(
          log.bytes,
          live.reduce((sum, entry) => sum + sizeOf(entry), 0)
        )
      })
    )
  })

  it('converges for any order of changes', () => {
    fc.assert(
      fc.property(fc.array(fc.tuple(key, value), { maxLength: 40 }), fc.integer(), (changes, seed) => {
        const entries = changes.map(([key, value], i) => ({ key, value, version: i + 1 }))
        const [straight, shuffled] = [new EntryLog(), new EntryLog()]
        for (const entry of entries) straight.put(entry, 0)
        for (const entry of [...entries].sort(
          (a, b) => ((a.version * 31 + seed) % 7) - ((b.version * 31 + seed) % 7)
        )) {
          shuffled.put(entry, 0)
        }
        assert.deepEqual([...shuffled.since(0)], [...straight.since(0)])
      })
    )
  })

  it('expires tombstones and raises its floor', () => {
    const log = new EntryLog()
    log.put({ key: 'a', value: 1, version: 1 }, 0)
    log.put({ key: 'a', value: undefined, version: 2 }, 10)
    log.forget(10)
    assert.deepEqual(
      [...log.since(0)].map((entry) => entry.version),
      [2]
    )
    log.forget(11)
    assert.deepEqual([...log.since(0)], [])
    assert.equal(log.floor, 2)
  })
})

describe('the bounds of an entry log', () => {
  it('evict the oldest tombstones and force a full transfer for older peers', () => {
    const log = new EntryLog()
    const most = 81_920
    for (let version = 1; version <= most + 10; version++) log.put({ key: `k${version}`, value: undefined, version }, 0)
    const left = [...log.since(0)]
    assert.deepEqual([left.length, left[0]?.version, log.floor], [most, 11, 10])
  })

  it('exclude the value being replaced', () => {
    const log = new EntryLog()
    const [small, large] = [
      { key: 'a', value: 'x'.repeat(10), version: 1 },
      { key: 'a', value: 'x'.repeat(20), version: 2 }
    ]
    log.put(small, 0)
    assert.ok(log.fits(large, 1, sizeOf(large)))
    assert.ok(!log.fits(large, 1, sizeOf(large) - 1))
    assert.ok(!log.fits({ key: 'b', value: 1, version: 2 }, 1, 1_000))
  })
})

describe('chunks', () => {
  it('each fit a frame, and cover every version without a gap', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(12_000), { maxLength: 60 }), fc.nat(60), (sizes, after) => {
        const member = new MemberEntry(signedBy('a'), { refutation: 0, state: 'alive' }, 0)
        for (const [i, size] of sizes.entries()) {
          member.log.put({ key: `k${i}`, value: 'ü'.repeat(size / 2), version: i + 1 }, 0)
        }
        member.version = sizes.length
        const from = Math.min(after, sizes.length)
        const deltas = toDeltas([{ member, record: true, after: from, accuser: undefined }], true)
        for (const delta of deltas) encodeMessage(delta)
        const items = deltas.flatMap((delta) => delta.items)
        items.reduce((reached, item) => {
          assert.equal(item.from, reached)
          return item.to
        }, from)
        assert.equal(items.at(-1)!.to, sizes.length)
        assert.deepEqual(
          items.map((item) => item.done),
          items.map((_, i) => i === items.length - 1)
        )
        assert.deepEqual(
          deltas.map((delta) => delta.last),
          deltas.map((_, i) => i === deltas.length - 1)
        )
        assert.equal(items.flatMap((item) => item.entries).length, sizes.length - from)
      }),
      { numRuns: 50 }
    )
  })
})

function signedBy(peer: string) {
  const addresses: string[] = []
  return sign({ peer, name: peer, region: undefined, zone: undefined, addresses, incarnation: 1, expires: 1 })
}

describe('estimated size', () => {
  it('is never below the MessagePack size', () => {
    const anything = fc.anything({ maxDepth: 3, maxKeys: 4, withDate: true })
    fc.assert(
      fc.property(fc.oneof(anything, fc.string({ unit: codePoint }), fc.uint8Array()), (value) => {
        fc.pre(!hasExotic(value))
        assert.ok(estimateSize(value) >= pack(value).byteLength)
      })
    )
  })
})

/** Whether the value contains a custom prototype, which announcements never have. */
function hasExotic(value: unknown): boolean {
  if (value === null || typeof value !== 'object' || value instanceof Uint8Array || value instanceof Date) return false
  if (!Array.isArray(value) && Object.getPrototypeOf(value) !== Object.prototype) return true
  return Object.keys(value).includes('toJSON') || Object.values(value).some(hasExotic)
}

describe('suspicion timeout', () => {
  // The table of memberlist's suspicion_test.go: k = 3, min 2 s, max 30 s.
  for (const [confirmations, expected] of [
    [0, 30_000],
    [1, 16_000],
    [2, 7_810],
    [3, 2_000],
    [4, 2_000]
  ] as const) {
    it(`is ${expected} ms after ${confirmations} confirmations`, () => {
      assert.ok(Math.abs(suspicionTimeout(confirmations, 3, 2_000, 30_000) - expected) < 10)
    })
  }

  it('is minimal when no member could confirm', () => {
    assert.equal(suspicionTimeout(0, 0, 2_000, 30_000), 2_000)
  })
})

describe('claims', () => {
  const claim = fc.record({
    incarnation: fc.nat(2),
    refutation: fc.nat(2),
    state: fc.constantFrom('alive' as const, 'suspect' as const, 'dead' as const, 'left' as const)
  })

  it('are totally ordered', () => {
    fc.assert(
      fc.property(fc.array(claim, { minLength: 1, maxLength: 8 }), fc.integer(), (claims, seed) => {
        const heard = (order: typeof claims) => order.reduce((a, b) => (outranks(b, a) ? b : a))
        const other = [...claims].sort((a, b) => ((a.refutation * 5 + seed) % 3) - ((b.refutation * 5 + seed) % 3))
        assert.deepEqual(heard(other), heard(claims))
      })
    )
  })
})

describe("a node's announcements", () => {
  it('has capacity for its load entry regardless of its agent count', () => {
    const record = {
      peer: 'a',
      name: 'a',
      region: undefined,
      zone: undefined,
      addresses: [],
      incarnation: 1,
      expires: 1
    }
    const machine = new MembershipMachine(record, { maxEntries: 100 }, () => 0.5)
    const set = (key: string): void => machine.handle({ kind: 'set', key, value: 1 }, 0, [])
    assert.throws(
      () => {
        for (let i = 0; i < 100; i++) set(`agent/${i}`)
      },
      { code: 'ERR_LIMIT' }
    )
    for (const key of ['load', 'overlay', 'subscription-channels']) set(key)
  })
})
