import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { ByteWriter } from '../../protocols/envelope/bytes/bytes.ts'
import { Fragment } from '../../protocols/paged-groups/constants.ts'
import { writeBatch } from '../../protocols/replicated-jobs/batch-codec.ts'
import { encodeCommand } from '../../protocols/replicated-jobs/command-codec.ts'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import type { Section } from '../../protocols/replicated-jobs/messages.ts'
import { RELEASE_0_2, RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import { JobState } from '../../src/jobs/replica/job-state.ts'
import { PrefixBackfill } from '../../src/jobs/replica/prefix-backfill.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import { systemClock } from '../../src/system/clock.ts'
import { needs } from '../kit/programs.ts'

const limits = { backlog: 100, backlogBytes: 2 ** 20, retention: 0, finishedBytes: 0, ttl: 1_000 }

function submission(id: string): Section {
  const out = new ByteWriter()
  const job = { id, time: 0, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined, ...NO_VALUE }
  writeBatch(out, { source: 'phoenix://p/front', type: 'work', routing: { target: 'worker' } }, [job])
  return { kind: 'batch', owner: 'o', zone: '', batch: out.finish() }
}

needs('git', 'tar').describe('the prefix index of job ids during an upgrade [slow]', function () {
  this.timeout(300_000)

  for (const [version, commit] of Object.entries({ '0.2.0': RELEASE_0_2, '0.3.0': RELEASE_0_3 })) {
    it(`is discarded by ${version}, and built again while the table changes`, async () => {
      const old = await import(String(pathToFileURL(join(await releaseRoot(commit), 'src/jobs/replica/job-state.ts'))))
      const components = { store: createMemoryStore(), fetch: async () => new Map(), onMissing: () => {} }
      let state = new JobState(components)
      let index = 0
      const apply = (section: Section): void => {
        const command = encodeCommand(++index, limits, [section])
        state.apply(Buffer.concat([Uint8Array.of(Fragment.whole), command]), { index } as never)
      }
      const restartAs = async (State: typeof JobState): Promise<void> => {
        const [snapshot] = state.capture()
        await state.flush()
        state = new State(components)
        state.restore(snapshot!)
        state.start()
      }
      const candidates = (prefix: string): string[] =>
        ['b', 'c', 'd'].filter((id) => state.candidatesFor(prefix)(state.table.find('worker', id)))

      for (const id of 'ab') apply(submission(id))
      await restartAs(old.JobState)
      apply(submission('c'))
      await restartAs(JobState)
      const done = new PrefixBackfill({
        clock: systemClock,
        table: state.table,
        pages: state.pages,
        prefixes: state.prefixes
      }).run()
      const address = { agent: 'worker', id: 'a', sequence: 1, attempt: 1, worker: 'w' }
      apply({ kind: 'succeeded', ...address, amount: 0, setbacks: undefined, ...NO_VALUE })
      apply(submission('d'))
      assert.equal(state.table.find('worker', 'd'), 0, 'the row of the evicted job was not used again')
      assert.deepEqual(candidates('x'), ['b', 'c'])
      assert.ok(await done)
      assert.deepEqual([...'abcdu'].map(candidates), [[], ['b'], ['c'], ['d'], []])

      state.pages.missing.add(2)
      assert.deepEqual(['u', 'unreadable-'].map(candidates), [['b'], ['b', 'c', 'd']])
    })
  }
})
