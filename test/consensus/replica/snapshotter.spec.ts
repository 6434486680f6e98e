import assert from 'node:assert/strict'
import { MAX_SNAPSHOT_BYTES } from '../../../protocols/raft/constants.ts'
import type { Clock } from '../../../src/base/ports.ts'
import type { Snapshot } from '../../../src/consensus/core/raft/types.ts'
import { AppliedHistory } from '../../../src/consensus/replica/apply/applied-history.ts'
import { Snapshotter } from '../../../src/consensus/replica/apply/snapshotter.ts'
import type { RaftStore } from '../../../src/consensus/replica/store/raft-store.ts'
import { DEFAULT_OPTIONS } from '../../../src/consensus/replica/types.ts'
import { Ledger } from './ledger.ts'

const configuration = { voters: ['a'], outgoing: [], learners: [] }
const none: Snapshot = { index: 0, term: 0, configuration, data: new Uint8Array() }

/** A snapshotter whose clock advances for each encoded chunk. */
function fixture(ledger = new Ledger(), step = 0) {
  let now = -step
  const turns: (() => void)[] = []
  const deeds: string[] = []
  const kept: Snapshot[] = []
  const history = new AppliedHistory(1)
  const clock = {
    monotonic: () => (now += step),
    endOfIteration: (fn: () => void) => void turns.push(fn)
  } as Partial<Clock> as Clock
  const store = {
    saveSnapshot: async (snapshot: Snapshot) => {
      deeds.push('keep')
      kept.push(snapshot)
      return true
    }
  } as Partial<RaftStore> as RaftStore
  const snapshots = new Snapshotter({
    clock,
    store,
    history,
    state: ledger,
    snapshot: none,
    options: { ...DEFAULT_OPTIONS, trailingEntries: 3 },
    describe: (index) => ({ index, term: 1, configuration }),
    compact: (index) => deeds.push(`compact ${index}`),
    checkAlive: () => {},
    failed: () => deeds.push('failed'),
    refused: () => deeds.push('refused')
  })
  const settled = () => new Promise((resolve) => setImmediate(resolve))
  return { snapshots, ledger, history, turns, deeds, kept, settled }
}

function applied(history: AppliedHistory, ledger: Ledger, count: number): void {
  for (let i = 0; i < count; i++) {
    ledger.lines.push(`line ${ledger.lines.length}`)
    history.add(10, undefined)
  }
}

describe('a snapshot', () => {
  it('is encoded in slices from one consistent state', async () => {
    const { snapshots, ledger, history, turns, deeds, kept, settled } = fixture(new Ledger(), 1)
    applied(history, ledger, 20)
    const taken = snapshots.take()
    let slices = 0
    for (; kept.length === 0; slices++) {
      await settled()
      applied(history, ledger, 1)
      turns.shift()?.()
    }
    assert.ok(slices > 5)
    assert.equal((await taken).index, 20)
    assert.equal(JSON.parse(Buffer.from(kept[0]!.data).toString()).length, 20)
    // More than three entries were applied meanwhile, and all are kept.
    assert.deepEqual(deeds, ['keep', 'compact 20'])
    assert.equal(history.first, 21)
    assert.equal(snapshots.latest, kept[0])
  })

  it('is stored before compaction, which keeps three trailing entries', async () => {
    const { snapshots, ledger, history, deeds } = fixture()
    applied(history, ledger, 1)
    await snapshots.take()
    applied(history, ledger, 9)
    assert.deepEqual(deeds, ['keep', 'compact 0'])
    const again = snapshots.take()
    const next = snapshots.take()
    assert.equal((await again).index, (await next).index)
    assert.deepEqual(deeds.slice(2), ['keep', 'compact 7'])
  })

  it('of a large state is not triggered by many small entries', async () => {
    const { snapshots, ledger, history, deeds, settled } = fixture()
    ledger.lines.push('a large state'.padEnd(1_000_000))
    history.add(10, undefined)
    await snapshots.take()
    const due = async (): Promise<boolean> => {
      const before = deeds.length
      snapshots.consider()
      await settled()
      return deeds.length > before
    }
    // Each entry counts as ten bytes.
    for (let i = 0; i < 20_000; i++) history.add(10, undefined)
    assert.equal(await due(), false)
    for (let i = 0; i < 10_000; i++) history.add(10, undefined)
    assert.equal(await due(), true)
  })

  it('is refused above the size limit', async () => {
    class Large extends Ledger {
      override capture(): Iterable<Uint8Array> {
        const piece = new Uint8Array(MAX_SNAPSHOT_BYTES / 2)
        return [piece, piece, Uint8Array.of(1)]
      }
    }
    const { snapshots, ledger, history, deeds } = fixture(new Large())
    applied(history, ledger, 1)
    const taken = assert.rejects(snapshots.take(), { code: 'ERR_LIMIT' })
    await taken
    assert.deepEqual(deeds, [])
  })
})
