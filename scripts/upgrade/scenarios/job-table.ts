/**
 * Random commands for a job table with tight limits, and what the release has made of them. After an upgrade, one voter
 * may load the release's snapshot while another replays the commands, and both must get the same table.
 */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type * as bytes from '../../../protocols/envelope/bytes/bytes.ts'
import type * as batches from '../../../protocols/replicated-jobs/batch-codec.ts'
import type * as commands from '../../../protocols/replicated-jobs/command-codec.ts'
import type { CommandLimits, Section } from '../../../protocols/replicated-jobs/messages.ts'
import type * as tables from '../../../src/jobs/core/job-table.ts'
import type * as snapshots from '../../../src/jobs/replica/table-snapshot.ts'
import { SeededRandom } from '../../simulate/seeded-random.ts'
import { type Fixture, importFrom } from '../fixtures.ts'
import type { Recording } from '../recording.ts'

/** All values are in base64. The index of a command is its position, counted from 1. */
export interface JobTableFixture extends Fixture {
  entries: { command: string; result: string; snapshot?: string }[]
}

const COMMANDS = 1_000
const SNAPSHOT_EVERY = 100
const KINDS = ['job', 'job', 'progress', 'progress', 'succeeded', 'failed', 'requeued']
const LIMITS = { backlog: 12, backlogBytes: 20_000, retention: 300, finishedBytes: 9_000, ttl: 1_000 }

const base64 = (data: Uint8Array): string => Buffer.from(data).toString('base64')

export async function record({ root }: Recording): Promise<Omit<JobTableFixture, keyof Fixture>> {
  const bytesPath = ['bytes/bytes.ts', 'bytes.ts']
    .map((name) => `protocols/envelope/${name}`)
    .find((path) => existsSync(join(root, path)))
  const { ByteWriter } = await importFrom<typeof bytes>(root, bytesPath)
  const { writeBatch } = await importFrom<typeof batches>(root, 'protocols/replicated-jobs/batch-codec.ts')
  const codec = await importFrom<typeof commands>(root, 'protocols/replicated-jobs/command-codec.ts')
  const { COMMAND_VERSION } = await importFrom<{ COMMAND_VERSION: number }>(
    root,
    'protocols/replicated-jobs/constants.ts'
  )
  const { JobTable } = await importFrom<typeof tables>(root, 'src/jobs/core/job-table.ts')
  const { encodeTable } = await importFrom<typeof snapshots>(root, 'src/jobs/replica/table-snapshot.ts')
  const chance = new SeededRandom('job table')
  const table = new JobTable()

  function section(): Section {
    const [agent, id, kind] = [chance.pick(['a', 'b']), chance.pick([...'123456789']), chance.pick(KINDS)]
    const value = { code: 1, data: new Uint8Array(chance.pick([0, 30, 3_000])) }
    if (kind === 'job') {
      const out = new ByteWriter()
      const job = { id, time: 0, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined, ...value }
      writeBatch(out, { source: 'phoenix://p/front', type: 'work', routing: { target: agent } }, [job])
      return { kind: 'batch', owner: 'o', zone: '', batch: out.finish() }
    }
    const sequence = table.rows.sequence[table.find(agent, id)] ?? 0
    const update = {
      kind,
      agent,
      id,
      sequence,
      worker: 'w',
      attempt: chance.pick([1, 2]),
      amount: chance.pick([0, 1, 5]),
      ...value
    }
    // The first releases have no typed updates.
    return (codec.updateOf?.(update as never) ?? update) as Section
  }

  const entries: JobTableFixture['entries'] = []
  for (let index = 1; index <= COMMANDS; index++) {
    // The table goes through each version that the release has.
    const version = Math.ceil((COMMAND_VERSION * index) / COMMANDS)
    const limits = version === 1 ? LIMITS : { ...LIMITS, progressBytes: 5_000, version }
    const sections = Array.from({ length: chance.pick([0, 1, 4]) }, section)
    const command = codec.encodeCommand(10 * index, limits as CommandLimits, sections)
    const result = base64(table.apply(codec.decodeCommand(command), index))
    const snapshot = index % SNAPSHOT_EVERY === 0 && { snapshot: base64(encodeTable({ table, fragments: [] })) }
    entries.push({ command: base64(command), result, ...snapshot })
  }
  return { entries }
}
