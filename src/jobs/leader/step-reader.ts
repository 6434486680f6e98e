/** Reads the stored steps of a job, for its worker and for its record. */

import { MeshError } from '../../../protocols/errors.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import { RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import type { Call, JobStep, Parent, StepsReply, Update } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { Steps } from '../core/steps.ts'
import { STEP_CALLS } from '../records.ts'
import type { JobState } from '../replica/job-state.ts'
import type { Dispatching } from './job-dispatcher.ts'

const REPLY_STEPS = 1_024
const REPLY_BYTES = 1_048_576
const SHOWN_STEPS = 1_000
/** The pages that are read at a time. */
const READ_AHEAD = 16

/** Only the current attempt of a job may load its steps or submit its children. Returns the job's row. */
export function checkAttempt(
  components: Dispatching,
  peer: string,
  { agent, id, attempt }: Omit<Parent, 'sequence'>
): number {
  const { state, proposer, access, dispatcher } = components
  if (!access.mayHost(peer, agent)) throw new MeshError('ERR_FORBIDDEN', `${peer} may not host agent "${agent}".`)
  proposer.requireUpgrade(STEP_CALLS)
  const row = state.table.find(agent, id)
  if (state.table.isQueued(row) && dispatcher.get(row)?.accepts(peer, attempt) !== false) return row
  throw new MeshError('ERR_ABORTED', `Job "${id}" was cancelled, or another worker has it now.`)
}

/** Throws `ERR_STORAGE` if an absent voter may have a step that this one cannot read. */
export async function loadSteps(
  components: Dispatching,
  peer: string,
  call: Extract<Call, { op: 'steps' }>
): Promise<StepsReply> {
  const { state, proposer, access, confirm } = components
  const { agent, from } = call
  if (access.mayHost(peer, agent)) proposer.requireUpgrade(STEP_CALLS)
  // The previous attempt may have steps on their way into the log.
  await Promise.all([state.version === 1 ? proposer.tick() : proposer.committed, confirm()])
  const row = checkAttempt(components, peer, call)
  const isFull = !proposer.hasRoomForSteps(agent, RECORD_OVERHEAD)
  const steps = state.table.steps.get(row) ?? new Steps()
  const { generation, bytes, length: count } = steps
  const reply = {
    sequence: state.table.rows.sequence[row]!,
    generation,
    bytes,
    count,
    isFull,
    steps: [] as Uint8Array[]
  }
  let size = 0
  for await (const found of read(state, steps, from, Math.min(count, from + REPLY_STEPS))) {
    if (found instanceof MeshError) throw found
    // A view would keep its page in memory.
    reply.steps.push(new Uint8Array(found?.update.data ?? EMPTY))
    size += reply.steps.at(-1)!.length
    if (size >= REPLY_BYTES) break
  }
  return reply
}

/** The latest steps that can be read, without the results of children. */
export async function describeSteps(state: JobState, row: number): Promise<JobStep[]> {
  const steps = state.table.steps.get(row) ?? new Steps()
  const described: JobStep[] = []
  for await (const found of read(state, steps, Math.max(0, steps.length - SHOWN_STEPS), steps.length)) {
    if (found === undefined || found instanceof MeshError) continue
    const { update, time } = found
    const { name, isChild, ms, value } = decodeStep(update.data)
    if (!isChild)
      described.push({ name, attempt: update.attempt, startedAt: time - ms, endedAt: time, bytes: value.data.length })
  }
  return described
}

type Found = { update: Update; time: number } | MeshError | undefined

/** Yields undefined for a step that is lost on every voter. */
async function* read({ pages }: JobState, steps: Steps, from: number, to: number): AsyncGenerator<Found> {
  const one = (page: number, item: number): Promise<Found> =>
    pages.read(page).then(
      ({ items, time }) => ({ update: items[item] as Update, time }),
      (error: MeshError) => (pages.lost.has(page) ? undefined : error)
    )
  for (let at = from; at < to; at += READ_AHEAD) {
    const next = steps.pages.slice(at, Math.min(to, at + READ_AHEAD))
    yield* await Promise.all(next.map((page, i) => one(page, steps.items[at + i]!)))
  }
}
