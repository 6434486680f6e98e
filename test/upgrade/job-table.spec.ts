import assert from 'node:assert/strict'
import { ByteWriter } from '../../protocols/envelope/bytes/bytes.ts'
import { Fragment } from '../../protocols/paged-groups/constants.ts'
import { writeBatch } from '../../protocols/replicated-jobs/batch-codec.ts'
import { decodeCommand, encodeCommand } from '../../protocols/replicated-jobs/command-codec.ts'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import type { Section } from '../../protocols/replicated-jobs/messages.ts'
import { readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import type { JobTableFixture } from '../../scripts/upgrade/scenarios/job-table.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { JobState } from '../../src/jobs/replica/job-state.ts'
import { PrefixBackfill } from '../../src/jobs/replica/prefix-backfill.ts'
import { decodeTable, encodeTable } from '../../src/jobs/replica/table-snapshot.ts'
import { createMemoryStore } from '../../src/storage/store/memory-store.ts'
import { systemClock } from '../../src/system/clock.ts'

const LIMITS = { backlog: 100, backlogBytes: 2 ** 20, progressBytes: 2 ** 20, ttl: 1_000, hasRules: false }

const bytesOf = (base64: string): Buffer => Buffer.from(base64, 'base64')

/** The table's snapshot after the first command of a current leader. */
function upgraded(table: JobTable, index: number): Buffer {
  const command = encodeCommand(10 * index, { ...LIMITS, retention: 2 ** 30, finishedBytes: 2 ** 20 }, [])
  table.apply(decodeCommand(command), index)
  return Buffer.from(encodeTable({ table, fragments: [] }))
}

for (const version of versionsOf('job-table')) {
  describe(`the job commands of ${version} [slow]`, () => {
    it('give the results of that release, and the same table as each of its snapshots', () => {
      const { entries } = readFixture<JobTableFixture>('job-table', version)
      const commands = entries.map(({ command }) => decodeCommand(bytesOf(command)))
      const replay = (table: JobTable, from: number, to: number): JobTable => {
        for (let i = from; i < to; i++)
          assert.deepEqual(
            Buffer.from(table.apply(commands[i]!, i + 1)),
            bytesOf(entries[i]!.result),
            `command ${i + 1}`
          )
        return table
      }
      const final = upgraded(replay(new JobTable(), 0, entries.length), entries.length + 1)
      for (const [i, { snapshot }] of entries.entries()) {
        if (snapshot === undefined) continue
        const loaded = (): JobTable => decodeTable(bytesOf(snapshot)).table
        assert.deepEqual(
          upgraded(replay(new JobTable(), 0, i + 1), i + 2),
          upgraded(loaded(), i + 2),
          `snapshot ${i + 1}`
        )
        assert.deepEqual(upgraded(replay(loaded(), i + 1, entries.length), entries.length + 1), final, `from ${i + 1}`)
      }
    })
  })
}

function submission(id: string): Section {
  const out = new ByteWriter()
  const job = { id, time: 0, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined, ...NO_VALUE }
  writeBatch(out, { source: 'phoenix://p/front', type: 'work', routing: { target: 'worker' } }, [job])
  return { kind: 'batch', owner: 'o', zone: '', batch: out.finish() }
}

describe('a snapshot without the prefix index of job ids, as 0.2.0 and 0.3.0 wrote it', () => {
  it('gets its index while the table changes', async () => {
    const state = new JobState({ store: createMemoryStore(), fetch: async () => new Map(), onMissing: () => {} })
    let index = 0
    const apply = (section: Section): void => {
      const command = encodeCommand(++index, { ...LIMITS, retention: 0, finishedBytes: 0 }, [section])
      state.apply(Buffer.concat([Uint8Array.of(Fragment.whole), command]), { index } as never)
    }
    const candidates = (prefix: string): string[] =>
      ['b', 'c', 'd'].filter((id) => state.candidatesFor(prefix)(state.table.find('worker', id)))

    for (const id of 'abc') apply(submission(id))
    await state.flush()
    state.restore(encodeTable({ table: state.table, fragments: [] }))
    state.start()
    const { table, pages, prefixes } = state
    const done = new PrefixBackfill({ clock: systemClock, table, pages, prefixes }).run()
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
})
