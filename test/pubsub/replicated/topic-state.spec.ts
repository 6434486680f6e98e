import assert from 'node:assert/strict'
import { Fragment } from '../../../protocols/paged-groups/constants.ts'
import { encodeCommand } from '../../../protocols/replicated-topics/command-codec.ts'
import type { Section } from '../../../protocols/replicated-topics/messages.ts'
import { contentsOf } from '../../../scripts/simulate/scenarios/replicated-topics/replica-observer.ts'
import { TopicState } from '../../../src/pubsub/replicated/leader/topic-state.ts'

/** A snapshot of version 1 at index 3. Of three publications, the first was evicted for size. */
const OLD_SNAPSHOT = Buffer.from(
  '0100010301010001016101010370203003030001010302020200821101000161000101010082110100000100',
  'hex'
)
/** It has room for two batches. */
const retention = { age: 1e9, bytes: 5_000 }

function createState(): TopicState {
  return new TopicState({ store: { version: () => 0, writeLater: () => {} } } as never)
}

function apply(state: TopicState, index: number, version: number, others: Section[] = []): void {
  const spans = [{ key: 'a', last: 0, count: 1 }]
  const call = { publisher: 'p', session: 0, serial: index }
  const batch = { kind: 'batch', ...call, spans, fingerprints: [], batch: new Uint8Array(1) } as const
  const command = encodeCommand({ time: index, run: 1, retention, sections: [...others, batch] })
  state.apply(Uint8Array.of(Fragment.whole, version, ...command.subarray(1)), { index } as never)
}

function restored(state: TopicState): TopicState {
  const copy = createState()
  copy.restore(Buffer.concat([...state.capture()]))
  return copy
}

describe('a topics state of version 1 [fast]', () => {
  it('is the same from its snapshot as from its log', () => {
    const [replayed, loaded] = [createState(), createState()]
    for (const index of [1, 2, 3]) apply(replayed, index, 1)
    loaded.restore(OLD_SNAPSHOT)
    assert.deepEqual(contentsOf(loaded.table), contentsOf(replayed.table))
  })

  it('keeps its rules and takes no snapshot until it is upgraded', () => {
    const state = createState()
    assert.equal(state.boundary, 0)
    state.restore(OLD_SNAPSHOT)
    assert.equal(state.boundary, 0)
    apply(state, 4, 1)
    assert.deepEqual([state.boundary, state.table.log.first], [0, 3])
    apply(state, 5, 2, [{ kind: 'forget', fingerprints: [] }])
    assert.deepEqual([state.boundary, state.table.log.first], [undefined, 3])
    assert.deepEqual(contentsOf(restored(state).table), contentsOf(state.table))
  })

  it('is upgraded by a recovery, whose snapshot replaces the log', () => {
    const state = createState()
    state.restore(OLD_SNAPSHOT)
    state.recover()
    assert.deepEqual(contentsOf(restored(state).table), contentsOf(state.table))
  })
})
