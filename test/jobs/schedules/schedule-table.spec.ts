import assert from 'node:assert/strict'
import { decodeCommand, encodeCommand } from '../../../protocols/replicated-jobs/command-codec.ts'
import {
  Admission,
  MAX_SCHEDULE_BYTES,
  MAX_SCHEDULE_TABLE_BYTES,
  MAX_SCHEDULES,
  ScheduleResult
} from '../../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../../protocols/replicated-jobs/fields.ts'
import type { ScheduleDefinition, Section } from '../../../protocols/replicated-jobs/messages.ts'
import { JobTable } from '../../../src/jobs/core/job-table.ts'
import { decodeTable, encodeTable } from '../../../src/jobs/replica/table-snapshot.ts'
import { encodeScheduledJob } from '../../../src/jobs/schedules/scheduled-job.ts'

const LIMITS = {
  backlog: 100,
  backlogBytes: 2 ** 20,
  retention: 1_000,
  finishedBytes: 2 ** 20,
  ttl: 1_000,
  progressBytes: 2 ** 20,
  hasRules: false
}
const attributes = {
  source: 'phoenix://peer/schedule',
  type: 'work',
  routing: { pattern: 'point-to-point', target: 'report' }
} as const
const JOB = { attributes, ttl: undefined, key: undefined, ...NO_VALUE }
const DEFINITION: ScheduleDefinition = {
  cron: '@daily',
  timezone: 'UTC',
  overlap: 'allow',
  owner: 'ops',
  zone: 'eu',
  job: encodeScheduledJob(JOB)
}

const declare = (name: string, revision: number, changes: Partial<ScheduleDefinition> = {}): Section => ({
  kind: 'schedule',
  name,
  revision,
  nextAt: 100,
  definition: { ...DEFINITION, ...changes }
})

function tick(revision: number, at: number, owner = 'ops'): Section {
  const batch = encodeScheduledJob(JOB, `s@${at}`, at)
  return { kind: 'batch', owner, zone: '', batch, tick: { name: 's', revision, at, nextAt: at + 100 } }
}

function apply(table: JobTable, index: number, ...sections: Section[]): number[] {
  return [...table.apply(decodeCommand(encodeCommand(1, LIMITS, sections)), index)]
}

describe('the schedule table', () => {
  it('applies a tick or a change only to the revision that it names', () => {
    const table = new JobTable()
    assert.deepEqual(apply(table, 1, declare('s', 0), declare('s', 0)), [ScheduleResult.changed, ScheduleResult.stale])
    assert.deepEqual(apply(table, 2, tick(1, 100)), [Admission.stored])
    assert.deepEqual(apply(table, 3, tick(1, 300), declare('s', 1)), [ScheduleResult.stale, ScheduleResult.stale])
    const deletion = { kind: 'schedule', name: 's', revision: 2, nextAt: 0, definition: undefined } as const
    assert.deepEqual(apply(table, 4, deletion, tick(2, 200)), [ScheduleResult.changed, ScheduleResult.stale])
    assert.deepEqual([table.backlog, table.schedules.size], [1, 0])
  })

  it('survives a snapshot, with its last job and the owners of all jobs', () => {
    const before = new JobTable()
    apply(before, 1, declare('s', 0))
    for (const [i, owner] of ['ops', 'shop', 'ops'].entries()) apply(before, i + 2, tick(i + 1, 100 * (i + 1), owner))
    apply(before, 5, declare('s', 4, { overlap: 'skip' }))
    const { table } = decodeTable(encodeTable({ table: before, fragments: [] }))
    assert.deepEqual([...table.schedules.values()], [...before.schedules.values()])
    assert.deepEqual(
      [100, 200, 300].map((at) => table.ownerOf(table.find('report', `s@${at}`))),
      ['ops', 'shop', 'ops']
    )
    assert.deepEqual(apply(table, 6, tick(5, 400)), [ScheduleResult.overlap])
    assert.equal(table.schedules.get('s')!.nextAt, 500)
  })

  for (const [limit, bytes, most] of [
    ['number', 1, MAX_SCHEDULES],
    ['total size', MAX_SCHEDULE_BYTES, MAX_SCHEDULE_TABLE_BYTES / MAX_SCHEDULE_BYTES]
  ] as const) {
    it(`bounds the ${limit} of schedules, and still replaces them`, () => {
      const table = new JobTable()
      const job = new Uint8Array(bytes)
      const results = apply(table, 1, ...Array.from({ length: most + 1 }, (_, i) => declare(`s${i}`, 0, { job })))
      assert.deepEqual([results.at(-1), table.schedules.size], [ScheduleResult.full, most])
      assert.deepEqual(apply(table, 2, declare('s0', 1, { job })), [ScheduleResult.changed])
    })
  }
})
