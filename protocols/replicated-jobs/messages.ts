/** The commands, reports and calls of replicated jobs. */

import * as b from '../envelope/control/binary-fields.ts'
import * as f from '../envelope/control/fields.ts'
import type { AttributeSet } from '../envelope/header/attributes.ts'
import { MAX_ID_BYTES } from '../envelope/header/header-layout.ts'
import type { Extra } from '../envelope/header/outgoing.ts'
import type { RemoteErrorShape } from '../errors.ts'
import { ERROR } from '../paged-groups/fields.ts'
import { type AnyCall, type CallsOf, PAGES, TEXT } from '../paged-groups/messages.ts'
import {
  MAX_AWAITED_LIST,
  MAX_ITEMS,
  MAX_LABEL_CHARS,
  MAX_NOTIFICATION_NAME_BYTES,
  MAX_SCHEDULE_BYTES,
  MAX_TEXT_BYTES,
  MAX_UNDO_FAILURES,
  MAX_UNREACHED,
  NEVER
} from './constants.ts'
import { VALUE, type Value } from './fields.ts'
import type { AttemptError, JobAttempt } from './history.ts'
import {
  AMOUNTS,
  type Amounts,
  ESTIMATE,
  type HoldChange,
  type LimitChange,
  REPORTED_USAGE,
  SELECTOR,
  SETTINGS,
  type Selector,
  STEP_USAGE,
  type Terms
} from './limits.ts'
import { STEP_PARTS } from './step-parts.ts'

export type {
  Amounts,
  Estimate,
  HoldSelector,
  Limit,
  ReportedUsage,
  Selector,
  Settings,
  StepUsage,
  Terms
} from './limits.ts'
export type { Value }

const text = b.text(MAX_TEXT_BYTES)
const optionalCount = f.optional(f.count)
const optionalFlag = f.optional(f.flag)
const optionalText = f.optional(TEXT)

export interface Submission extends Value {
  readonly id: string
  /** The message's time in ms. It tells a job from an earlier one with the same id. */
  readonly time: number
  /** At most one of the two is above 0. `at` is in ms since 1970. */
  readonly delay: number
  readonly at: number
  readonly ttl: number | undefined
  readonly key: string | undefined
  /** The trace context, extensions and a time as the caller wrote it. */
  readonly extra: Extra | undefined
  /** Makes the job a turn of a gateway's task. The gateways read the note, and the worker does not get it. */
  readonly note?: Uint8Array | undefined
  /** Set for a child. */
  readonly parent?: Parent | undefined
  readonly terms?: Terms | undefined
}

/** The job, and its attempt, that has submitted a child. */
export interface Parent extends JobAddress {
  readonly sequence: number
  readonly attempt: number
}

/** Jobs that share their attributes. */
export interface Batch {
  readonly attributes: AttributeSet
  readonly jobs: readonly Submission[]
}

/**
 * Marks a run whose work is done outside the mesh, so that it can outlive its node. `key` is the secret with which
 * another node takes it over, and `lease` is how long the leader waits for that, in ms.
 */
export type Portable = readonly [key: string, lease: number]

const PORTABLE: f.Field<Portable> = f.tuple(f.chars(64), f.count)

/** How often a job has left its worker to wait, and the last attempt that did so. */
export type Wakes = readonly [count: number, attempt: number]

/** Each run has a number of its own, which fences it. Users see a run that resumes after a wait as the same attempt. */
export function shownAttempt(attempt: number, wakes: Wakes | undefined): number {
  return wakes === undefined ? attempt : attempt - wakes[0] + Number(attempt <= wakes[1])
}

/** A name has at most 300 characters. */
const AWAITED_NAMES = b.list(b.text(1_024), MAX_AWAITED_LIST.count)

/** What a run waits for. `until` is the earliest deadline by the leader's clock, or `NEVER`. */
export const AWAITED = b.struct({ notifications: AWAITED_NAMES, sleeps: AWAITED_NAMES, until: b.integer(0, NEVER) })

/** `quota` is set if one of the sleeps is a step that waits for its estimate. */
export type AwaitedEvents = Readonly<b.Infer<typeof AWAITED> & { quota?: boolean | undefined }>

const UNDO = f.map({
  outcome: f.oneOf(['failed', 'cancelled']),
  /** The job's own error. */
  error: f.optional(ERROR),
  /** The number of steps whose `undo` was given up. They are the latest of those that are not undone. */
  skipped: f.count,
  failures: f.list(f.map({ step: f.optional(f.string), error: ERROR }), MAX_UNDO_FAILURES)
})

export type Undo = Readonly<f.Infer<typeof UNDO>>

const OPEN_WAITS = {
  notifications: f.list(f.string),
  sleeps: f.list(f.string),
  until: f.count,
  /** The number of notifications that the run knew of, if another one would wake the job. */
  seen: optionalCount
}

export type OpenWaits = Readonly<f.MapShape<typeof OPEN_WAITS>>

const PARKING = f.map({
  ...OPEN_WAITS,
  /** A member applies `woken` only to a job with `quota`. With `noQuota`, that is the flag's only purpose. */
  quota: optionalFlag,
  noQuota: optionalFlag,
  /** Unless the job `expires`, its ttl starts again when it wakes. */
  expires: f.flag,
  /** The attempt has failed, so the next run is a new start. */
  isRetry: optionalFlag,
  /** The agent instance that has parked the job, unless the run was portable. Empty if it had left its pool. */
  instance: f.optional(f.string)
})

export type Parking = Readonly<f.Infer<typeof PARKING>>

/** The worker that keeps a job's handler in memory, and the attempt that has parked it. */
export type Keeper = readonly [peer: string, attempt: number]

export const SETBACKS = {
  retries: optionalCount,
  crashes: optionalCount,
  /** The weight of the attempts that were lost to a blocked event loop. */
  blocks: f.unchecked<number | undefined>(),
  /** The handler's `maxRetries`, if it applies. */
  maxRetries: optionalCount,
  /** The most stored values that a failed attempt has reached. */
  steps: optionalCount,
  /** The transient errors since the last progress: their number, the ms that they have taken, and the last due time. */
  outage: f.optional(f.tuple(f.count, f.count, f.count)),
  /** How many of them were paid for. */
  paid: optionalCount,
  /** The worker of the last failure, unless `failedOn` has it for that failure. */
  lastOn: f.optional(f.string),
  /** From `encodeHistory`. */
  history: f.unchecked<string | undefined>(),
  failedOn: f.optional(f.list(f.string)),
  /** The highest attempt whose outcome is final. */
  closed: optionalCount,
  error: f.optional(ERROR),
  /** An exactly-once job may have taken effect on its worker, which has a data folder or not. */
  bound: f.optional(f.oneOf(['persistent', 'ephemeral'])),
  /** The consensus group that coordinates that worker's agent. */
  coordinated: f.optional(f.string),
  /** The worker whose local state an at-least-once job has changed. */
  home: f.optional(f.string),
  /** Applies to the attempt that is running. */
  portable: f.optional(PORTABLE),
  /** Set for a turn, whose parts are evicted with its record, because they are its outcome. */
  isTurn: f.unchecked<boolean | undefined>(),
  /** For a success: the positions of the stored steps that its handler did not reach. */
  unreached: f.optional(f.list(f.count, MAX_UNREACHED)),
  /** For `requeued`: the job starts no earlier than this time. */
  dueAt: optionalCount,
  wakes: f.optional<Wakes>(f.tuple(f.count, f.count)),
  /** For a `delayed` that parks the job. */
  parked: f.optional(PARKING),
  /** Lasts until the job's next run starts. */
  kept: f.optional<Keeper>(f.tuple(f.string, f.count)),
  /** The end of a retry delay, and the waits that wake the job before its retry. */
  retryAt: optionalCount,
  waits: f.optional(f.map(OPEN_WAITS)),
  /** Set from the first update of an undo on. While a job is being undone, it takes no update without it. */
  undo: f.optional(UNDO),
  /** When the job was last retried after an undo. */
  redoneAt: optionalCount
}

/** The map of an update that leaves the job's setbacks as they are. `shownAttempt` is set if the job has `wakes`. */
export const FACTS = {
  /** The members of its `Part`. */
  progress: { step: optionalText, repeated: optionalCount, shownAttempt: optionalCount },
  step: {
    shownAttempt: optionalCount,
    /** The number of the notification that it takes, and whether it has an `undo` or is one. */
    takes: optionalCount,
    undoing: f.optional(f.oneOf(['has', 'is'])),
    usage: f.optional(REPORTED_USAGE)
  },
  /** Without an estimate, the update counts a start of the job. */
  spent: { estimate: f.optional(f.map(ESTIMATE)) },
  budgeted: { budget: f.optional(AMOUNTS) },
  /** `serial` is the `series` of the worker's corrections, and the number of this one. A takeover has neither member. */
  counted: { usage: f.optional(REPORTED_USAGE), serial: f.optional(f.tuple(f.count, f.count)) },
  /** The `name`, `key` and `nonce` of its call. */
  notified: { notification: f.optional(f.tuple(f.string, f.string, f.count)) }
}

export type Facts<Kind extends keyof typeof FACTS> = Readonly<f.MapShape<(typeof FACTS)[Kind]>>

/** What earlier attempts have left behind. Each `StateUpdate` repeats it in full. */
export type Setbacks = Readonly<f.MapShape<typeof SETBACKS>>

export const UPDATE_KINDS = [
  'running',
  'progress',
  'waiting',
  'delayed',
  'succeeded',
  'failed',
  'cancelled',
  'requeued',
  // `cleared` discards the steps of a finished job, and `purged` deletes the job.
  'step',
  'cleared',
  'purged',
  'notified',
  'spent',
  'budgeted',
  // `woken` queues a parked job.
  'woken',
  'counted'
] as const

export type UpdateKind = (typeof UPDATE_KINDS)[number]

/** A change to the job with this agent, id and sequence number. The value is a result, a step or a part of progress. */
interface UpdateBase extends Value {
  readonly agent: string
  /** The job's id, or its alias. */
  readonly id: string
  readonly sequence: number
  readonly attempt: number
  /** `''` if there has been none. */
  readonly worker: string
}

/** A job's next state. The durations are in ms, and version 1 ignores `minTtl`. */
export type Transition =
  | { readonly kind: 'running' | 'succeeded' | 'failed' | 'cancelled' | 'cleared' }
  | { readonly kind: 'waiting'; readonly minTtl?: number }
  | { readonly kind: 'delayed'; readonly delay: number }
  | { readonly kind: 'requeued'; readonly ttl: number }

/** The latest one has the state of the job's attempts. */
export type StateUpdate = UpdateBase & Transition & { readonly setbacks: Setbacks | undefined }

interface FactUpdate<Kind extends keyof typeof FACTS> extends UpdateBase {
  readonly kind: Kind
  readonly facts?: Facts<Kind> | undefined
}

/** `position` counts the parts of one attempt, or the steps of the job. */
export type Update =
  | StateUpdate
  | ((FactUpdate<'progress'> | FactUpdate<'step'>) & { readonly position: number })
  | FactUpdate<'spent'>
  | FactUpdate<'budgeted'>
  | FactUpdate<'counted'>
  | FactUpdate<'notified'>
  | (UpdateBase & { readonly kind: 'purged' })
  | (UpdateBase & { readonly kind: 'woken' })

export type UpdateOf<Kind extends UpdateKind> = Extract<Update, { kind: Kind }>

/** The layout that all updates share in the log. */
export interface WireUpdate extends UpdateBase {
  readonly kind: UpdateKind
  readonly amount: number
  readonly setbacks: object | undefined
}

/** The leader's limits, so that all replicas apply the same ones. */
export interface CommandLimits {
  readonly backlog: number
  readonly backlogBytes: number
  readonly retention: number
  readonly finishedBytes: number
  /** The lifetime of a job without a `ttl`. */
  readonly ttl: number
  /** The progress of all unfinished jobs. */
  readonly progressBytes: number
  /** The leader has access rules, so `onKey` applies only to the jobs of one owner. */
  readonly hasRules: boolean
}

/** The limits that a node's options set. The leader derives the others. */
export type ConfiguredLimits = Omit<CommandLimits, 'progressBytes' | 'hasRules'>

/** What the leader knew about a submitter. `zone` holds its node's zone and role; see `joinOrigin`. */
export interface Submitter {
  readonly owner: string
  readonly zone: string
}

export const OVERLAPS = ['skip', 'allow'] as const

const DEFINITION = b.struct({
  cron: text,
  timezone: text,
  overlap: b.indexed(OVERLAPS),
  /** With `zone`, the `Submitter`. */
  owner: text,
  zone: text,
  /** A batch of one job. Each tick gives it an id and a time. */
  job: b.bytes(MAX_SCHEDULE_BYTES)
})

export type ScheduleDefinition = Readonly<b.Infer<typeof DEFINITION>>

const SCHEDULE_STATE = {
  name: text,
  /** The log index of the last change or tick. */
  revision: b.count,
  /** 0 if there is no further tick. */
  nextAt: b.count
}

export const SCHEDULE = b.struct({
  ...SCHEDULE_STATE,
  definition: DEFINITION,
  /** The last tick that submitted a job. Its agent may be that of an earlier definition. */
  last: b.optional(b.struct({ at: b.count, agent: text, id: text }))
})

export type Schedule = Readonly<b.Infer<typeof SCHEDULE>>

export const SCHEDULE_CHANGE = b.struct({ ...SCHEDULE_STATE, definition: b.optional(DEFINITION) })

/** Applies only to the schedule with this `revision`, which is 0 for a new one. No `definition` deletes it. */
export type ScheduleChange = Readonly<b.Infer<typeof SCHEDULE_CHANGE> & { kind: 'schedule' }>

export const TICK = b.struct({ name: text, revision: b.count, at: b.count, nextAt: b.count })

/** Advances the schedule with this `revision` from the tick `at` to `nextAt`. */
export type Tick = Readonly<b.Infer<typeof TICK>>

/** `type` is empty for all types. */
export interface Pause {
  readonly agent: string
  readonly type: string
  readonly owner: string
  readonly since: number
}

/** An empty `owner` lifts the pause. */
export type PauseChange = Omit<Pause, 'since'> & { readonly kind: 'pause' }

export interface SubmittedJob extends Submitter {
  readonly kind: 'job'
  /** Set if a schedule submits the job. */
  readonly tick?: Tick | undefined
  readonly attributes: AttributeSet
  readonly job: Submission
}

export type Change =
  | Update
  | ScheduleChange
  | PauseChange
  | LimitChange
  | HoldChange
  /** Whether a worker may hold jobs of an agent. A new leader waits for its report. */
  | { readonly kind: 'worker'; readonly agent: string; readonly peer: string; readonly present: boolean }
  /** How many of a flow's oldest jobs the leader may have sent out. */
  | { readonly kind: 'reach'; readonly flow: string; readonly reach: number }

/** What the leader puts into a command. A batch stays as its client encoded it. */
export type Section =
  | Change
  | (Submitter & { readonly kind: 'batch'; readonly batch: Uint8Array; readonly tick?: Tick | undefined })

/** A decoded command. Stored jobs and updates are addressed by the command's log index and their index in `items`. */
export interface Command {
  /** Selects the rules by which it is applied. It is below `COMMAND_VERSION` only in a log of 0.2.0 to 0.5.0. */
  readonly version: number
  /** The leader's wall clock in ms. */
  readonly time: number
  readonly limits: CommandLimits
  readonly items: readonly (Change | SubmittedJob)[]
}

export type RunOutcome = RunSuccess | RunFailure

export interface RunSuccess {
  readonly ok: true
  readonly result: Value
  /** Says why the result could not be kept, or is `ERR_UNFINISHED`. */
  readonly error: RemoteErrorShape | undefined
  /** From `encodeTrace`, for an error that the handler threw. */
  readonly trace?: string | undefined
}

export interface RunFailure extends Pick<RunSuccess, 'trace'> {
  readonly ok: false
  readonly error: RemoteErrorShape
  readonly delay: number | undefined
  /** The job has changed the local state of this worker, so its retry belongs there. */
  readonly isHome?: boolean | undefined
  /** A retry would meet the same error: that of a finished child, or of a step that cannot be stored. */
  readonly isFinal?: boolean | undefined
  /** The run has ended to wait for its `steps.awaited`. This is the number of notifications that it knew of. */
  readonly parked?: number | undefined
  /** With `parked`: the worker keeps the handler in memory, so the job should come back to it. */
  readonly isKept?: boolean | undefined
  /** Like `parked`, for an attempt that has failed or was postponed. Its `steps.awaited` may end the retry delay. */
  readonly wakesAfter?: number | undefined
}

/** One part of a job's progress. */
export interface Part extends Value {
  /** The name of the step that produced it. */
  readonly step?: string | undefined
  /** For a portable run: how many of the attempt's parts, up to this one, repeat those of stored steps. */
  readonly repeated?: number | undefined
}

/** What a worker says about one attempt that it holds. */
export interface RunReport {
  readonly agent: string
  readonly id: string
  readonly time: number
  readonly attempt: number
  /** `claiming` asks for permission to start an exactly-once job. */
  readonly phase: 'queued' | 'claiming' | 'running' | 'ended'
  /** The number of the first of `parts` within the attempt. */
  readonly firstPart: number
  /** They have more than their values only if `steps.labelsParts` is set. */
  readonly parts: readonly Part[]
  /** Set in the phase `ended`. */
  readonly outcome: RunOutcome | undefined
  /** Only from a run that has loaded its steps. */
  readonly steps?: ReportedSteps | undefined
  /** Travels in the report's header. */
  readonly portable?: Portable | undefined
}

export interface ReportedSteps {
  /** The position of the first of `unsaved` among the job's steps. */
  readonly first: number
  /** From `encodeStep`. */
  readonly unsaved: readonly Uint8Array[]
  /** The run has only waited for a while. */
  readonly isWaiting: boolean
  readonly awaited?: AwaitedEvents | undefined
  /** For a run under a concurrency limit that has given up its place: whether it wants one again. */
  readonly place?: 'released' | 'wanted' | undefined
  /** The report has the `step` and `repeated` of each part. */
  readonly labelsParts?: boolean | undefined
}

export const STEP = b.struct({
  /** The step's idempotency key. */
  key: b.name(MAX_TEXT_BYTES),
  name: text,
  /** The value is the result of a child. */
  isChild: b.flag,
  /** How long the step ran. */
  ms: b.count,
  value: VALUE
})

/** The value of the note with which a call of the AI SDK begins. It has digests, and no text of the request. */
export interface RequestNote {
  /** The SDK's function. */
  readonly kind: string
  /** The option `name` of `durable()`. */
  readonly name?: string | undefined
  /** A digest of the model, the instructions, the tools and the settings. */
  readonly setup: string
  /** A digest of the instructions alone, and one of the other messages. */
  readonly guidance?: string
  readonly question: string
  /** The lowest hashes of the words in the last message of the user, and of those in the instructions. */
  readonly words?: readonly number[] | undefined
  readonly instructions?: readonly number[] | undefined
  /** The call's path within its caller. */
  readonly path?: string
}

/** Each kind uses some of the members. The others are 0, false or empty. */
export const STEP_DETAILS = b.struct({
  /**
   * A call's outcome is a `value`, an `error`, or a `reference` to the result in the child's record. A `race` is a call
   * that began while others were open. A `retry` is the handler's request for another attempt. A `timer` begins a
   * wait, and has its start in place of a duration.
   */
  kind: b.indexed(['value', 'error', 'reference', 'race', 'retry', 'timer'] as const),
  /** When the call began, its caller had seen the positions below this one. */
  seen: b.count,
  /** The classes of the value's byte arrays. */
  byteTypes: b.text(65_536),
  /** A digest of a child's agent, type and data. */
  digest: b.bytes(32),
  /** The progress that the step produced, including that of its nested steps. */
  parts: STEP_PARTS,
  /** The error fails the job without a retry if the handler lets it through. */
  isFinal: b.flag,
  /** When the child failed, by the leader's clock. */
  failedAt: b.count,
  /**
   * For a `retry`, or the `error` of an outer step: the positions of the errors and races that no longer count. For the
   * `value` of an undo: those of the undone step and of its outer steps.
   */
  retried: b.list(b.count),
  /** The errors among them whose calls the next attempt is certain to make. */
  wanted: b.list(b.count),
  /**
   * For a `race`: the number of calls that the caller had begun before. For an outcome that overlaps another: the number
   * of entries since its call began. For a note: the number that its key defines.
   */
  ordinal: b.count,
  /** For an `error` during a handover: how many ms after the handover had begun to hold back calls. */
  lateMs: b.count,
  /** For the `error` of a step with `retries`: how often it has failed in a row, and when it runs again, or 0. */
  failures: b.count,
  /** Also the deadline of a `timer`. */
  dueAt: b.count,
  /** For the `value` of a wait: the number of the notification that it has taken, from 1. */
  notification: b.count,
  hasUndo: b.flag,
  usage: b.optional(STEP_USAGE)
})

export type StepDetails = Readonly<b.Infer<typeof STEP_DETAILS>>

/** What a step without details stands for. */
export const NO_DETAILS: StepDetails = {
  kind: 'value',
  seen: 0,
  byteTypes: '',
  digest: new Uint8Array(0),
  parts: [],
  isFinal: false,
  failedAt: 0,
  retried: [],
  wanted: [],
  ordinal: 0,
  lateMs: 0,
  failures: 0,
  dueAt: 0,
  notification: 0,
  hasUndo: false,
  usage: undefined
}

/** Whether the step is the success of an `undo`. The first of its `retried` is the step that it has undone. */
export function isUndoStep({ kind, retried }: StepDetails): boolean {
  return kind === 'value' && retried.length > 0
}

/** Only a step that needs `details` has them. The `key` of a `race` is that of its outer step. */
export type StoredStep = Readonly<b.Infer<typeof STEP>> & { readonly details?: StepDetails | undefined }

/** The latest outcome of a step. */
export interface JobStep {
  /** A repeated name has its number, as in `read#2`. A nested step has a path, as in `outer/inner`. */
  readonly name: string
  readonly attempt: number
  readonly startedAt: number
  readonly endedAt: number
  /** The size of its value or error. */
  readonly bytes: number
  /** What it returned. Absent if it threw, or if `truncated` is set. */
  readonly value?: unknown
  /** What it threw. */
  readonly error?: AttemptError
  /** What this call of its function has used. */
  readonly usage?: Readonly<Record<string, number>>
  /** Set if the value is left out, because it exceeds 64 KiB or because later steps have 4 MiB of values. */
  readonly truncated?: true
}

export type WireStep = Omit<JobStep, 'value'> & { readonly value?: Value }

/** A notification that no wait has taken. */
export interface UnreadNotification {
  /** The `id` that `notify()` was given, or else a generated one. */
  readonly id: string
  readonly name: string
  readonly storedAt: number
  /** The size of its data. */
  readonly bytes: number
  /** Absent if it has none, or if `truncated` is set. */
  readonly data?: unknown
  /**
   * Set if the data is left out. Without `data: true`, `get()` returns the oldest 4 MiB. It also leaves out data that is
   * malformed, or that would take the list beyond this node's `limits.decodedBytes`.
   */
  readonly truncated?: true
}

export type WireUnread = Omit<UnreadNotification, 'data'> & { readonly value?: Value }

export interface StepsReply {
  /** The job's sequence number and the generation of its steps. They make the keys of steps unique. */
  readonly sequence: number
  readonly generation: number
  /** The number and charged size of all steps. */
  readonly count: number
  readonly bytes: number
  /** There is no room for another step, so the worker need not pay for one. */
  readonly isFull: boolean
  /** The next steps, encoded. One that is lost is empty. */
  readonly steps: readonly Uint8Array[]
  /** Every run of the job is over, except one that undoes it. */
  readonly isUndoing: boolean
  /** It has no `unread`. */
  readonly inbox: InboxReply
  /** A budget or a quota may hold a step without an estimate, so each step must ask for permission. */
  readonly hasBudget: boolean
  /** A concurrency limit applies to the job. */
  readonly isLimited: boolean
}

/** A job's notifications are numbered from 1 in the order of the log. `time` is that of their command. */
export interface StoredNotification extends Value {
  readonly number: number
  readonly name: string
  readonly time: number
}

export interface InboxReply {
  /** The leader's clock. It will store no further notification with an earlier time. */
  readonly time: number
  readonly count: number
  /** The next unread notifications. They are all there are up to the number `through`. */
  readonly unread: readonly StoredNotification[]
  readonly through: number
}

const CORRECTION = f.map({
  agent: TEXT,
  id: TEXT,
  sequence: f.count,
  usage: REPORTED_USAGE,
  isLate: optionalFlag,
  /** The attempt, if another gateway can take it over. */
  portable: f.optional(f.count),
  /** The position of an outcome that has the same usage, and that may have been stored. */
  unlessStored: f.optional(f.count)
})

/**
 * Changes what one call of a step counts. It applies in any state of the job, and even after the run is over.
 * `isLate` is set if the call has reported its first use after it had failed.
 */
export type Correction = Readonly<f.Infer<typeof CORRECTION>>

const REPORT_HEADER = {
  /** The leadership that the worker believes to be current: the log index of its first command. */
  epoch: f.count,
  /** Rises with each report of a peer, so that a delayed one is ignored. */
  serial: f.count,
  /** The worker has now reported every run that it got from earlier leaders. */
  complete: f.flag,
  ephemeral: f.flag,
  /** The runs during which the worker's event loop was blocked. */
  blocked: f.optional(f.list<BlockedRun>(f.tuple(f.count, f.count, f.count), MAX_ITEMS)),
  /** The position of one run of each agent that uses local state. */
  stateful: f.list(f.count, MAX_ITEMS),
  /** The positions of the runs that undo their job. */
  undoes: f.optional(f.list(f.count, MAX_ITEMS)),
  /** The report has large values. Its serial counts apart from those of the small reports, which may overtake it. */
  large: optionalFlag,
  /** A large report is still open. */
  overtakes: optionalFlag,
  /** The positions of the runs whose values travel in a large report. Their entries only renew their leases. */
  renewals: f.optional(f.list(f.count, MAX_ITEMS)),
  /** The agent and id of the jobs with a key whose runs are over, but whose steps still execute. */
  settling: f.optional(f.list(f.tuple(TEXT, TEXT), MAX_ITEMS)),
  /** The oldest corrections that no verdict has covered. They are numbered from `first` within a random `series`. */
  corrections: f.optional(f.map({ series: f.count, first: f.count, items: f.list(CORRECTION, MAX_ITEMS) })),
  /** One entry for each run. */
  portables: f.optional(f.list(f.nullable(PORTABLE), MAX_ITEMS)),
  /**
   * The position of a successful run, and those of the steps that it did not reach. None means that it called no step.
   */
  unreached: f.optional(f.list(f.tuple(f.count, f.list(f.count, MAX_UNREACHED)), MAX_ITEMS))
}

export type ReportHeader = Readonly<f.MapShape<typeof REPORT_HEADER>>

/** `isCause` is 1 if no other run can have blocked the loop, and otherwise 0. */
export type BlockedRun = readonly [position: number, ms: number, isCause: number]

/** `verdicts` is missing if the report had another epoch or a used serial. */
export interface ReportReply {
  readonly epoch: number
  readonly serial: number
  readonly verdicts?: Uint8Array | undefined
  /** For the runs that await notifications: how many their jobs have. */
  readonly notified?: readonly (readonly [position: number, count: number])[] | undefined
  /** For the waiting runs that have or need a place under a concurrency limit: whether they may go on. */
  readonly places?: readonly (readonly [position: number, mayGoOn: boolean])[] | undefined
}

/** `moved`: the job has gone on or succeeded elsewhere. `ended`: it has failed, was cancelled or is unknown. */
export interface WakeReply {
  readonly status: 'woken' | 'moved' | 'ended'
}

/** `run` is set if the caller has become the holder. */
export interface TakeoverReply {
  readonly holder: string
  readonly run?: MovedRun
}

export interface MovedRun extends Pick<RunReport, 'time' | 'attempt'> {
  /** Those of the leader's message, from `encodeAttributes`. */
  readonly attributes: Uint8Array
  readonly deadline: number | undefined
  readonly lease: number
  readonly nextPart: number
  readonly wakes?: Wakes | undefined
  readonly redoneAt?: number | undefined
  readonly retryAt?: number | undefined
  /** The latest parts of the attempt, oldest first. Undefined if the job has no steps. */
  readonly parts?: readonly Part[] | undefined
}

export const JOB_STATES = ['scheduled', 'waiting', 'running', 'succeeded', 'failed', 'cancelled'] as const

export type WireState = (typeof JOB_STATES)[number]

/**
 * The job that a duplicate or a skipped job has met. `finishedAt` is 0 for an unfinished one. Only a child can have other
 * data, and only a skipped job has another `id`.
 */
export type ExistingJob = readonly [state: WireState, finishedAt: number, hasOtherData?: boolean, id?: string]

/** For each batch, the `Admission` of each of its jobs, or why it was refused as a whole. */
export type Admissions = Uint8Array | RemoteErrorShape

/** The last element has an entry for each job that is a duplicate or was skipped. */
export type SubmitReply = readonly [...Admissions[], existing: readonly ExistingJob[]]

interface JobAddress {
  readonly agent: string
  readonly id: string
}

export const WAIT = b.struct({
  agent: text,
  id: text,
  after: b.count,
  seen: text,
  caller: b.convert(text, { decode: (caller) => caller || undefined, encode: (caller) => caller ?? '' })
})

/** What a client has seen of a job, as in a `poll`. */
export type Wait = Readonly<b.Infer<typeof WAIT>>

/** A gateway calls for its own program, which lacks the `admin` permission that one of its callers has. */
const ACTOR = { noAdmin: optionalFlag }
/** A gateway calls for its own program's schedule or pause. These names in the rules are those of its callers. */
const CALLERS = { ...ACTOR, callers: f.optional(f.list(TEXT)) }

/** For whom a node calls. `caller` is the outside client for which a gateway calls. */
export type Actor = Omit<AnyCall, 'op'> & Readonly<f.MapShape<typeof CALLERS>>

/** The row is only a hint, because it may have been reused, or be that of another replica. */
export type Position = readonly [row: number, sequence: number]

/** The states that a `list`, or each action of a `scan`, applies to. Without a `state`, `retry` applies only to failed jobs. */
export const SCAN_STATES: Readonly<Record<Scan['action'], readonly WireState[]>> = {
  list: JOB_STATES,
  failures: ['failed'],
  retry: ['failed', 'cancelled'],
  cancel: ['scheduled', 'waiting', 'running'],
  purge: ['succeeded', 'failed', 'cancelled']
}

const state = f.optional(f.oneOf(JOB_STATES))
const before = f.optional<Position>(f.tuple(f.count, f.count))

const FILTER = {
  agent: optionalText,
  type: optionalText,
  state,
  errorCode: optionalText,
  idPrefix: optionalText,
  waitingFor: optionalText,
  tenant: optionalText,
  /** An agent and an id. */
  parent: f.optional(f.tuple(TEXT, TEXT)),
  since: optionalCount,
  until: optionalCount
}

export type WireFilter = Readonly<f.MapShape<typeof FILTER>>

const SCAN = {
  ...FILTER,
  action: f.oneOf(['failures', 'retry', 'cancel', 'purge']),
  /** The page starts after `before`, and ends with the sequence number `through` at the latest. */
  before,
  through: optionalCount,
  /** Leaves out the jobs that were submitted or ended after this log index, so a repeated page changes nothing. */
  index: optionalCount,
  dryRun: optionalFlag,
  discardSteps: optionalFlag
}

/** One page of the jobs that match a filter. `retry` goes from old jobs to new ones, and the others the other way. */
export type Scan = Readonly<Omit<f.MapShape<typeof SCAN>, 'action'> & { action: CallOf<'scan'>['action'] | 'list' }>

/** The answer to a page of `retry`, `cancel` or `purge`. Later pages repeat its `index`. */
export interface BulkReply extends Pick<ListReply, 'before'> {
  readonly count: number
  readonly index: number
}

const ADDRESS = { ...ACTOR, agent: TEXT, id: TEXT }

export const OPERATIONS = {
  submit: {},
  report: REPORT_HEADER,
  resync: { epoch: f.count },
  pages: PAGES,
  /** `steps` adds the job's steps and its unread notifications. */
  get: { ...ADDRESS, data: f.flag, steps: optionalFlag },
  /** A worker loads the steps of its run, from this position on. */
  steps: { ...ADDRESS, attempt: f.count, from: f.count },
  /** A worker reads the unread notifications of its run that follow the number `after`. */
  inbox: { ...ADDRESS, attempt: f.count, after: f.count },
  /** The body is the data, as a `value`. `key` is the notification's id, and `nonce` identifies the call. */
  notify: {
    ...ADDRESS,
    ...CALLERS,
    name: f.name(MAX_NOTIFICATION_NAME_BYTES),
    key: f.name(MAX_ID_BYTES),
    nonce: f.count
  },
  /** The leader tells a worker how many notifications the job of its run has now. */
  notified: { agent: TEXT, id: TEXT, time: f.count, count: f.count },
  /** A worker asks for the estimate of a step, whose name has this `stem`. */
  acquire: { ...ADDRESS, attempt: f.count, ...ESTIMATE, stem: f.optional(f.chars(MAX_LABEL_CHARS)) },
  /** The leader tells a worker to ask again: for the step with this `key`, or for the run's place if that is empty. */
  proceed: { agent: TEXT, id: TEXT, time: f.count, key: TEXT },
  /** A worker asks for the job that this attempt has parked, because its handler has gone on. */
  wake: { ...ADDRESS, time: f.count, attempt: f.count },
  /** The leader tells a worker that the job which this attempt has parked has ended, or has gone to another worker. */
  discard: { agent: TEXT, id: TEXT, time: f.count, attempt: f.count, isEnded: f.flag },
  /** The leader asks a worker under which of these fingerprints of keys a step may still execute. */
  settling: { epoch: f.count, keys: f.list(f.count, MAX_ITEMS) },
  /** Finds the holder of a portable run. If that is `from`, the caller takes its place. */
  takeover: { ...ADDRESS, key: TEXT, from: optionalText },
  cancel: ADDRESS,
  /**
   * With `finishedAt`, it applies only to a job that ended at that time, so a repeated call changes nothing.
   * `hasOtherData` says that the job's parent now submits it with other data. `budget` first sets these amounts of the
   * job's budget.
   */
  retry: {
    ...ADDRESS,
    finishedAt: optionalCount,
    hasOtherData: optionalFlag,
    discardSteps: optionalFlag,
    budget: f.optional(AMOUNTS)
  },
  /** Waits for the end of the job, or with `after` for any part or state that the client has not seen. */
  poll: {
    ...ADDRESS,
    after: optionalCount,
    seen: optionalText,
    /** Asks for the note and subject of a turn, instead of its latest progress. */
    note: optionalFlag,
    /** `seen` tells whether the job is paused, as in a `wait`. */
    pauses: optionalFlag,
    /** A first call, which has no `seen`, may be held briefly. A quick job then needs no second one. */
    mayHold: optionalFlag
  },
  /** The body has the `Wait`s. The call ends the peer's previous one with the same `group`. */
  wait: { group: f.count },
  /** Like `wait`, but the reply has the new parts. `noAdmin` applies to the jobs without a `caller`. */
  follow: ACTOR,
  /** `turnsOf` lists only turns, with their subjects. Without access rules, only those of the submitter with this name. */
  list: { ...ACTOR, ...FILTER, before, turnsOf: optionalText },
  scan: { ...ACTOR, ...SCAN },
  counts: ACTOR,
  /** The body is the schedule's job. */
  schedule: { ...CALLERS, name: TEXT, cron: TEXT, timezone: TEXT, overlap: f.oneOf(OVERLAPS) },
  unschedule: { ...ACTOR, name: TEXT },
  /** Lists the schedules whose names follow `after`. `data` adds their data. */
  schedules: { ...ACTOR, after: optionalText, data: optionalFlag },
  /** Submits a schedule's job. Its id is made from `nonce`, so a repeated call finds it. */
  run: { ...ACTOR, name: TEXT, nonce: f.count },
  pause: { ...CALLERS, agent: f.text(MAX_ID_BYTES), type: f.optional(f.text(MAX_ID_BYTES)), paused: f.flag },
  pauses: CALLERS,
  /** Without `settings`, it deletes the limit. */
  limit: { ...CALLERS, ...SELECTOR, settings: f.optional(SETTINGS) },
  /** Ends the holds that the selector covers. */
  lift: { ...CALLERS, ...SELECTOR },
  /** Lists the limits that follow the one with the key `after`. */
  limits: { ...CALLERS, after: f.optional(f.string) }
}

/** The header of a call. */
export type Call = Actor & CallsOf<typeof OPERATIONS>

export type CallOf<Op extends Call['op']> = Extract<Call, { op: Op }>

/** A job's record with its values still encoded. */
export interface WireRecord extends JobAddress {
  readonly type: string
  readonly state: WireState
  readonly paused?: true
  readonly poolFailing?: true
  readonly missing?: 'worker' | 'handler'
  readonly limitedBy?: Selector
  readonly tenant?: string
  readonly usage?: Amounts
  readonly totalUsage?: Amounts
  readonly budget?: Amounts
  readonly waitingFor?: Omit<AwaitedEvents, 'until' | 'quota'> & { readonly until: number | undefined }
  readonly unreadNotifications?: number
  readonly undo?: Pick<Undo, 'outcome' | 'failures'> & { readonly state: 'running' | 'succeeded' | 'failed' }
  readonly attempts: number
  readonly priority: string
  readonly key: string | undefined
  readonly source: string
  readonly owner: string
  readonly submittedAt: number
  readonly dueAt: number | undefined
  readonly finishedAt: number | undefined
  readonly worker: string | undefined
  readonly progress: Value | undefined
  readonly result: Value | undefined
  readonly error: RemoteErrorShape | undefined
  /** Only in the reply to `get`. */
  readonly history?: readonly JobAttempt[] | undefined
  readonly steps?: readonly WireStep[] | undefined
  readonly unread?: readonly WireUnread[] | undefined
  readonly unreachedSteps?: readonly string[] | undefined
  readonly traceId: string | undefined
  readonly data: Value | undefined
  readonly truncated: boolean
  readonly parent?: JobAddress
  /** Only for a turn, and only if the call asks for them. */
  readonly subject?: string | undefined
  readonly note?: Uint8Array | undefined
}

export interface PollReply {
  /** Undefined if the job is unknown. */
  readonly record: WireRecord | undefined
  readonly parts: readonly (Part & { readonly sequence: number; readonly attempt: number })[]
  /** The sequence number of the job's latest part. */
  readonly last: number
  /** How many of the job's oldest parts were dropped, if it has had any. */
  readonly dropped?: number | undefined
}

/** A job of a `follow` call that has news. Its parts are consecutive. Without any, the client has to poll. */
export interface JobNews extends Pick<PollReply, 'parts'> {
  readonly position: number
  readonly isFinished: boolean
}

export interface ListReply {
  readonly records: readonly WireRecord[]
  /** For each record, the `before` that continues after it. */
  readonly positions: readonly Position[]
  /** Undefined at the end. */
  readonly before: Position | undefined
}
