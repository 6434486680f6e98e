/** Reads the stored steps of a job, for its worker and for its record, and the unread notifications for its record. */

import { readData } from '../../../protocols/envelope/header/read-data.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { EMPTY } from '../../../protocols/paged-groups/fields.ts'
import { RECORD_OVERHEAD } from '../../../protocols/replicated-jobs/constants.ts'
import { type AttemptError, decodeTrace, encodeTrace } from '../../../protocols/replicated-jobs/history.ts'
import type {
  Call,
  CallOf,
  Parent,
  StepsReply,
  StoredStep,
  Value,
  WireStep,
  WireUnread
} from '../../../protocols/replicated-jobs/messages.ts'
import { NO_DETAILS } from '../../../protocols/replicated-jobs/messages.ts'
import { decodeStep } from '../../../protocols/replicated-jobs/step-codec.ts'
import { Status } from '../core/rows.ts'
import { Steps } from '../core/steps.ts'
import type { JobState } from '../replica/job-state.ts'
import type { Dispatching } from './job-dispatcher.ts'
import { readUpdates } from './update-reader.ts'

const REPLY_STEPS = 1_024
const REPLY_BYTES = 1_048_576
const SHOWN_STEPS = 1_000
/** The size of one value in a record, and of all together. */
const SHOWN_VALUE_BYTES = 65_536
const SHOWN_BYTES = 4 * 2 ** 20

/**
 * Whether a worker that has lost the job is to hand it over silently, because the job has neither failed nor been
 * cancelled.
 */
export function jobContinues({ table }: JobState, row: number): boolean {
  return table.rows.status[row]! < Status.failed && !table.undoing.has(row)
}

/**
 * Only the current attempt of a job may load its steps or submit its children. Returns the job's row. `movedCode`
 * is the code of the error if the job goes on elsewhere.
 */
export function checkAttempt(
  components: Dispatching,
  peer: string,
  { agent, id, attempt }: Omit<Parent, 'sequence'>,
  movedCode: 'ERR_FENCED' | 'ERR_ABORTED' = 'ERR_FENCED'
): number {
  const { state, access, dispatcher } = components
  if (!access.mayHost(peer, agent)) throw new MeshError('ERR_FORBIDDEN', `${peer} may not host agent "${agent}".`)
  const row = state.table.find(agent, id)
  if (state.table.isQueued(row) && dispatcher.get(row)?.accepts(peer, attempt) !== false) return row
  const code = jobContinues(state, row) ? movedCode : 'ERR_ABORTED'
  throw new MeshError(code, `Job "${id}" was cancelled, or another worker has it now.`)
}

/** Throws `ERR_STORAGE` if an absent voter may have a step that this one cannot read. */
export async function loadSteps(
  components: Dispatching,
  peer: string,
  call: Extract<Call, { op: 'steps' }>
): Promise<StepsReply> {
  const { state, proposer, scheduler, access, confirm } = components
  const { agent, from } = call
  // The previous attempt may have steps on their way into the log.
  await Promise.all([proposer.committed, confirm()])
  if (access.mayHost(peer, agent)) await checkUnstored(state, call)
  const row = checkAttempt(components, peer, call)
  const isFull = !state.table.undoing.has(row) && !proposer.hasRoomForSteps(agent, RECORD_OVERHEAD)
  const { count: notified = 0, unread } = state.table.inboxes.get(row) ?? {}
  const through = (unread?.keys().next().value ?? notified + 1) - 1
  const steps = state.table.steps.get(row) ?? new Steps()
  const { generation, bytes, length: count } = steps
  const reply = {
    sequence: state.table.rows.sequence[row]!,
    generation,
    bytes,
    count,
    isFull,
    hasBudget: state.table.usage.hasBudget(row) || state.table.spending.limitedReports(row).length > 0,
    isLimited: scheduler.isLimited(row),
    isUndoing: state.table.undoing.has(row),
    steps: [] as Uint8Array[]
  }
  let size = 0
  for await (const found of readUpdates(state, steps, from, Math.min(count, from + REPLY_STEPS))) {
    if (found instanceof MeshError) throw found
    const data = found === undefined ? EMPTY : found.update.data
    // A view would keep its page in memory.
    reply.steps.push(new Uint8Array(data))
    size += reply.steps.at(-1)!.length
    if (size >= REPLY_BYTES) break
  }
  return { ...reply, inbox: { time: Math.floor(components.clock.now()), count: notified, unread: [], through } }
}

/** A run that was cut off asks for the position of its last step. If the job has that step, its own undo covers it. */
async function checkUnstored(state: JobState, { agent, id, attempt, from }: CallOf<'steps'>): Promise<void> {
  const row = state.table.find(agent, id)
  const steps = state.table.steps.get(row)
  if (steps === undefined || jobContinues(state, row)) return
  for await (const found of readUpdates(state, steps, from, Math.min(from + 1, steps.length)))
    if (found instanceof MeshError || found?.update.attempt === attempt)
      throw found instanceof MeshError
        ? found
        : new MeshError('ERR_FENCED', `Job "${id}" has this step of its ended attempt.`)
}

/** Describes the last readable steps, without children. Without `outcomes`, it omits failed steps and all values. */
export async function describeSteps(state: JobState, row: number, outcomes: boolean): Promise<WireStep[]> {
  const latest = new Map<string, WireStep>()
  // A call may have a race or a note beside its outcome.
  const first = Math.max(0, (state.table.steps.get(row)?.length ?? 0) - 2 * SHOWN_STEPS)
  for await (const { key, name, isChild, ms, value, details, attempt, time } of storedSteps(state, row, first)) {
    const { kind } = details ?? NO_DETAILS
    if (isChild || (kind !== 'value' && (kind !== 'error' || !outcomes))) continue
    const usage = details?.usage?.used.length ? { usage: Object.fromEntries(details.usage.used) } : undefined
    const step = { name, attempt, startedAt: time - ms, endedAt: time, bytes: value.data.length, ...usage }
    latest.delete(key)
    latest.set(key, outcomes ? { ...step, ...(kind === 'error' ? shownError(value) : shownValue(value)) } : step)
  }
  let bytes = 0
  const withinLimit = ({ value, ...step }: WireStep): WireStep => {
    if (value === undefined) return step
    return (bytes += value.data.length) > SHOWN_BYTES ? { ...step, truncated: true } : { ...step, value }
  }
  return [...latest.values()].slice(-SHOWN_STEPS).reverse().map(withinLimit).reverse()
}

function shownValue({ code, data }: Value): Pick<WireStep, 'value' | 'truncated'> {
  // A view would keep its page in memory.
  return data.length > SHOWN_VALUE_BYTES ? { truncated: true } : { value: { code, data: new Uint8Array(data) } }
}

/** A worker has written the bytes, so they may be anything. */
function shownError({ code, data }: Value): { error: AttemptError } {
  let error: unknown = 'The stored error cannot be read.'
  try {
    if (data.length <= SHOWN_VALUE_BYTES) error = readData(data, code)
  } catch {
    // The step is still shown as failed.
  }
  return { error: decodeTrace(encodeTrace(error))! }
}

/**
 * Describes the readable notifications that no wait has taken. A record is the only way to get them from a job that has
 * succeeded, so `allData` lifts the limit on their data. `MAX_UNREAD` still bounds it.
 */
export async function describeUnread(state: JobState, row: number, allData: boolean): Promise<WireUnread[]> {
  const entries = [...(state.table.inboxes.get(row)?.unread.values() ?? [])]
  const places = { pages: entries.map(([page]) => page), items: entries.map(([, item]) => item) }
  const unread: WireUnread[] = []
  let bytes = 0
  for await (const found of readUpdates<'notified'>(state, places, 0, entries.length)) {
    if (found === undefined || found instanceof MeshError) continue
    const { code, data, facts } = found.update
    const [name, id] = facts!.notification!
    const known = { id, name, storedAt: found.time, bytes: data.length }
    bytes += data.length
    const isShown = allData || bytes <= SHOWN_BYTES || data.length === 0
    // A view would keep its page in memory.
    unread.push(isShown ? { ...known, value: { code, data: new Uint8Array(data) } } : { ...known, truncated: true })
  }
  return unread
}

/** The names of the values among these steps. */
export async function nameSteps(state: JobState, row: number, positions: readonly number[]): Promise<string[]> {
  const names: string[] = []
  for (const at of positions)
    for await (const { name, details } of storedSteps(state, row, at, at + 1))
      if (details === undefined || details.kind === 'value' || details.kind === 'reference') names.push(name)
  return names
}

export type PlacedStep = StoredStep & { readonly position: number; readonly attempt: number; readonly time: number }

/** Yields the steps of a job that can be read. */
export async function* storedSteps(
  state: JobState,
  row: number,
  from = 0,
  to = Number.POSITIVE_INFINITY
): AsyncGenerator<PlacedStep> {
  const steps = state.table.steps.get(row) ?? new Steps()
  let position = from - 1
  for await (const found of readUpdates(state, steps, from, Math.min(to, steps.length))) {
    position++
    if (found === undefined || found instanceof MeshError) continue
    const { data, attempt, facts } = found.update
    yield { ...decodeStep(data), position, attempt: facts?.shownAttempt ?? attempt, time: found.time }
  }
}
