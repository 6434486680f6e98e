import assert from 'node:assert/strict'
import { Fragment } from '../../protocols/paged-groups/constants.ts'
import { encodeCommand } from '../../protocols/replicated-jobs/command-codec.ts'
import { COMMAND_VERSION } from '../../protocols/replicated-jobs/constants.ts'
import { JobState } from '../../src/jobs/replica/job-state.ts'
import { encodeTable } from '../../src/jobs/replica/table-snapshot.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import stored from './stored-versions.json' with { type: 'json' }

const LIMITS = { backlog: 9, backlogBytes: 2 ** 20, retention: 9, finishedBytes: 2 ** 20, ttl: 9, progressBytes: 99 }
const FIRST_COMMAND = encodeCommand(1, { ...LIMITS, hasRules: false }, [])

function newState(): JobState {
  return new JobState({ store: createMemoryStore(), fetch: async () => new Map(), onMissing: () => {} })
}

function apply(state: JobState, command: Uint8Array, index: number): void {
  state.apply(Buffer.concat([Uint8Array.of(Fragment.whole), command]), { index } as never)
}

function snapshotOf({ table }: JobState): Uint8Array {
  return encodeTable({ table, fragments: [] })
}

/** Each entry has a command that 0.5.0 has encoded, and the snapshot that 0.5.0 took after it. */
describe('the stored versions of the jobs group', () => {
  for (const { name, version, command, snapshot } of stored) {
    const opened = (): JobState[] => {
      const [replayed, restored] = [newState(), newState()]
      apply(replayed, Buffer.from(command, 'base64'), 1)
      restored.restore(Buffer.from(snapshot, 'base64'))
      return [replayed, restored]
    }

    it(`give the same table from a log and from a snapshot of version ${version} (${name})`, async () => {
      const states = opened()
      for (const state of states) {
        assert.deepEqual([state.table.version, state.boundary], [version, 0], 'it would take a snapshot')
        apply(state, FIRST_COMMAND, 2)
        assert.equal(state.boundary, undefined)
        await state.upgraded
      }
      const [first, second] = states.map(snapshotOf)
      assert.equal(first![0], COMMAND_VERSION)
      assert.deepEqual(first, second)
    })

    it(`are upgraded by a recovery from version ${version} (${name})`, () => {
      for (const state of opened()) {
        const recovered = newState()
        state.recover()
        recovered.restore([...state.capture()][0]!)
        assert.deepEqual([recovered.table.version, recovered.table.rows.size], [COMMAND_VERSION, state.table.rows.size])
      }
    })
  }
})
