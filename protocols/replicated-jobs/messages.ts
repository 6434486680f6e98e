/** The commands, reports and calls of replicated jobs. */

import type { AttributeSet } from '../envelope/attributes.ts'
import type { Extra } from '../envelope/outgoing.ts'
import type { RemoteErrorShape } from '../errors.ts'
import type { JobAttempt } from './history.ts'

/** Encoded data and its `DataCode`: none, bytes or MessagePack. */
export interface Value {
  readonly code: number
  readonly data: Uint8Array
}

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
  /** Set for a child. Only version 2 has it. */
  readonly parent?: Parent | undefined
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

/** What earlier attempts have left behind. Each update other than progress repeats it in full. */
export interface Setbacks {
  readonly retries?: number | undefined
  readonly crashes?: number | undefined
  /** The weight of the attempts that were lost to a blocked event loop. */
  readonly blocks?: number | undefined
  /** From `encodeHistory`. */
  readonly history?: string | undefined
  readonly failedOn?: readonly string[] | undefined
  /** The highest attempt whose outcome is final. */
  readonly closed?: number | undefined
  readonly error?: RemoteErrorShape | undefined
  /** An exactly-once job may have taken effect on its worker, which has a data folder or not. */
  readonly bound?: 'persistent' | 'ephemeral' | undefined
  /** The consensus group that coordinates that worker's agent. */
  readonly coordinated?: string | undefined
  /** The worker whose local state an at-least-once job has changed. */
  readonly home?: string | undefined
  /** Applies to the attempt that is running. */
  readonly portable?: Portable | undefined
  /** Set for a turn, whose parts are evicted with its record, because they are its outcome. */
  readonly isTurn?: boolean | undefined
}

export const UPDATE_KINDS = [
  'running',
  'progress',
  'waiting',
  'delayed',
  'succeeded',
  'failed',
  'cancelled',
  'requeued',
  // Only version 2 has the following. `cleared` discards the steps of a finished job, and `purged` deletes the job.
  'step',
  'cleared',
  'purged'
] as const

export type UpdateKind = (typeof UPDATE_KINDS)[number]

/** A change to the job with this agent, id and sequence number. The value is a result, a step or a part of progress. */
export interface Update extends Value {
  readonly kind: UpdateKind
  readonly agent: string
  readonly id: string
  /** The id is an alias. 0.2.0 would not find the job, so such an update has a tag that it refuses. */
  readonly isAlias?: boolean | undefined
  readonly sequence: number
  readonly attempt: number
  /** `''` if there has been none. */
  readonly worker: string
  /** The part's number in its attempt for `progress`, the position for `step`, the delay for `delayed`, the ttl for `requeued`, and in version 2 the least remaining ttl for `waiting`. */
  readonly amount: number
  readonly setbacks: Setbacks | undefined
}

/** The leader's limits, so that all replicas apply the same ones. */
export interface CommandLimits {
  readonly backlog: number
  readonly backlogBytes: number
  readonly retention: number
  readonly finishedBytes: number
  /** The lifetime of a job without a `ttl`. */
  readonly ttl: number
  /** The progress of all unfinished jobs. Exactly the commands of version 2 have it. */
  readonly progressBytes?: number | undefined
}

/** What the leader knew about a submitter. `zone` holds its node's zone and role; see `joinOrigin`. */
export interface Submitter {
  readonly owner: string
  readonly zone: string
}

export const OVERLAPS = ['skip', 'allow'] as const

export interface ScheduleDefinition extends Submitter {
  readonly cron: string
  readonly timezone: string
  readonly overlap: (typeof OVERLAPS)[number]
  /** A batch of one job. Each tick gives it an id and a time. */
  readonly job: Uint8Array
}

export interface Schedule {
  readonly name: string
  readonly definition: ScheduleDefinition
  /** The log index of the last change or tick. */
  readonly revision: number
  /** 0 if there is no further tick. */
  readonly nextAt: number
  /** The last tick that submitted a job. Its agent may be that of an earlier definition. */
  readonly last: { readonly at: number; readonly agent: string; readonly id: string } | undefined
}

/** Applies only to the schedule with this `revision`, which is 0 for a new one. No `definition` deletes it. */
export interface ScheduleChange extends Pick<Schedule, 'name' | 'revision' | 'nextAt'> {
  readonly kind: 'schedule'
  readonly definition: ScheduleDefinition | undefined
}

/** Advances the schedule with this `revision` from the tick `at` to `nextAt`. */
export interface Tick extends Pick<Schedule, 'name' | 'revision' | 'nextAt'> {
  readonly at: number
}

/** `type` is empty for all types. */
export interface Pause {
  readonly agent: string
  readonly type: string
  readonly owner: string
  readonly since: number
}

/** An empty `owner` lifts the pause. Only version 2 has it. */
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
  readonly parts: readonly Value[]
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
  /** The run only waits for its children. */
  readonly isWaiting: boolean
}

export interface StoredStep {
  /** The step's idempotency key. */
  readonly key: string
  readonly name: string
  /** The value is the result of a child. */
  readonly isChild: boolean
  /** How long the step ran. */
  readonly ms: number
  readonly value: Value
}

/** A stored step, without its value. */
export interface JobStep {
  /** A repeated name has its number, as in `read#2`. A nested step has a path, as in `outer/inner`. */
  readonly name: string
  readonly attempt: number
  readonly startedAt: number
  readonly endedAt: number
  /** The size of its value. */
  readonly bytes: number
}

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
}

export interface ReportHeader {
  /** The leadership that the worker believes to be current: the log index of its first command. */
  readonly epoch: number
  /** Rises with each report of a peer, so that a delayed one is ignored. */
  readonly serial: number
  /** The worker has now reported every run that it got from earlier leaders. */
  readonly complete: boolean
  readonly ephemeral: boolean
  /** The runs during which the worker's event loop was blocked. */
  readonly blocked?: readonly BlockedRun[] | undefined
  /** The position of one run of each agent that uses local state. Workers of earlier releases leave it out. */
  readonly stateful?: readonly number[] | undefined
  /** The worker knows `Verdict.recall`. 0.2.0 takes it for `drop`. */
  readonly recalls?: boolean | undefined
  /** One entry for each run. */
  readonly portables?: readonly (Portable | null)[] | undefined
}

/** `isCause` is 1 if no other run can have blocked the loop, and otherwise 0. */
export type BlockedRun = readonly [position: number, ms: number, isCause: number]

/** `verdicts` is missing if the report had another epoch or a used serial. */
export interface ReportReply {
  readonly epoch: number
  readonly serial: number
  readonly verdicts?: Uint8Array | undefined
  /** The leader has recorded the report's `portables`. 0.2.0 ignores them. */
  readonly portables?: boolean | undefined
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
}

export const JOB_STATES = ['scheduled', 'waiting', 'running', 'succeeded', 'failed', 'cancelled'] as const

export type WireState = (typeof JOB_STATES)[number]

/** The job that a duplicate has met. `finishedAt` is 0 for an unfinished one. */
export type ExistingJob = readonly [state: WireState, finishedAt: number]

/** For each batch, the `Admission` of each of its jobs, or why it was refused as a whole. */
export type Admissions = Uint8Array | RemoteErrorShape

/** Earlier releases neither send nor read the last element, which has an entry for each duplicate. */
export type SubmitReply = readonly [...Admissions[], existing: readonly ExistingJob[]]

interface JobAddress {
  readonly agent: string
  readonly id: string
}

/** What a client has seen of a job, as in a `poll`. */
export interface Wait extends JobAddress {
  readonly after: number
  readonly seen: string
  readonly caller: string | undefined
}

/** For whom a node calls. */
export interface Actor {
  /** The outside client for which a gateway calls. */
  readonly caller?: string | undefined
  /** A gateway calls for its own program, which lacks the `admin` permission that one of its callers has. */
  readonly noAdmin?: boolean | undefined
  /** A gateway calls for its own program's schedule or pause. These names in the rules are those of its callers. */
  readonly callers?: readonly string[] | undefined
}

/** The row is only a hint, because it may have been reused, or be that of another replica. */
export type Position = readonly [row: number, sequence: number]

/** The states that each action of a `scan` applies to. Without a `state`, `retry` applies only to failed jobs. */
export const SCAN_STATES: Readonly<Record<Scan['action'], readonly WireState[]>> = {
  list: JOB_STATES,
  failures: ['failed'],
  retry: ['failed', 'cancelled'],
  cancel: ['scheduled', 'waiting', 'running'],
  purge: ['succeeded', 'failed', 'cancelled']
}

export interface WireFilter {
  readonly agent?: string | undefined
  readonly type?: string | undefined
  readonly state?: WireState | undefined
  readonly errorCode?: string | undefined
  readonly idPrefix?: string | undefined
  readonly parent?: readonly [agent: string, id: string] | undefined
  readonly since?: number | undefined
  readonly until?: number | undefined
}

/** One page of the jobs that match a filter. `retry` goes from old jobs to new ones, and the others the other way. */
export interface Scan extends WireFilter {
  readonly action: 'list' | 'failures' | 'retry' | 'cancel' | 'purge'
  /** The page starts after `before`, and ends with the sequence number `through` at the latest. */
  readonly before?: Position | undefined
  readonly through?: number | undefined
  /** Leaves out the jobs that were submitted or ended after this log index, so a repeated page changes nothing. */
  readonly index?: number | undefined
  readonly dryRun?: boolean | undefined
  readonly discardSteps?: boolean | undefined
}

/** The answer to a page of `retry`, `cancel` or `purge`. Later pages repeat its `index`. */
export interface BulkReply extends Pick<ListReply, 'before'> {
  readonly count: number
  readonly index: number
}

/** The header of a call. */
export type Call = Actor &
  (
    | { readonly op: 'submit' }
    | ({ readonly op: 'report' } & ReportHeader)
    | { readonly op: 'resync'; readonly epoch: number }
    | { readonly op: 'pages'; readonly pages: readonly number[] }
    | ({ readonly op: 'get'; readonly data: boolean; readonly steps?: boolean | undefined } & JobAddress)
    /** A worker loads the steps of its run, from this position on. */
    | ({ readonly op: 'steps'; readonly attempt: number; readonly from: number } & JobAddress)
    /** Finds the holder of a portable run. If that is `from`, the caller takes its place. */
    | ({ readonly op: 'takeover'; readonly key: string; readonly from?: string | undefined } & JobAddress)
    | ({ readonly op: 'cancel' } & JobAddress)
    /** A `retry` that discards the job's steps. */
    | ({ readonly op: 'restart' } & JobAddress)
    | ({ readonly op: 'scan' } & Scan)
    /** With `finishedAt`, it applies only to a job that ended at that time, so a repeated call changes nothing. */
    | ({ readonly op: 'retry'; readonly finishedAt?: number | undefined } & JobAddress)
    /** Waits for the end of the job, or with `after` for any part or state that the client has not seen. */
    | ({
        readonly op: 'poll'
        readonly after?: number | undefined
        readonly seen?: string | undefined
        /** Asks for the note and subject of a turn, instead of its latest progress. */
        readonly note?: boolean | undefined
        /** `seen` tells whether the job is paused, as in a `wait`. */
        readonly pauses?: boolean | undefined
      } & JobAddress)
    /** The body has the `Wait`s. The call ends the peer's previous one with the same `group`. */
    | { readonly op: 'wait'; readonly group: number }
    | {
        readonly op: 'list'
        readonly agent?: string | undefined
        readonly state?: WireState | undefined
        readonly before?: Position | undefined
        /** Lists only turns, with their subjects. Without access rules, only those of the submitter with this name. */
        readonly turnsOf?: string | undefined
      }
    | { readonly op: 'counts' }
    /** The body is the schedule's job. */
    | ({ readonly op: 'schedule'; readonly name: string } & Pick<ScheduleDefinition, 'cron' | 'timezone' | 'overlap'>)
    | { readonly op: 'unschedule'; readonly name: string }
    /** Lists the schedules whose names follow `after`. `definitions` adds their data. */
    | { readonly op: 'schedules'; readonly after?: string | undefined }
    | { readonly op: 'definitions'; readonly after?: string | undefined }
    /** Submits a schedule's job. Its id is made from `nonce`, so a repeated call finds it. */
    | { readonly op: 'run'; readonly name: string; readonly nonce: number }
    | { readonly op: 'pause'; readonly agent: string; readonly type?: string | undefined; readonly paused: boolean }
    | { readonly op: 'pauses' }
  )

export type CallOf<Op extends Call['op']> = Extract<Call, { op: Op }>

/** A job's record with its values still encoded. */
export interface WireRecord extends JobAddress {
  readonly type: string
  readonly state: WireState
  readonly paused?: true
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
  readonly steps?: readonly JobStep[] | undefined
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
  readonly parts: readonly (Value & { readonly sequence: number; readonly attempt: number })[]
  /** The sequence number of the job's latest part. */
  readonly last: number
  /** How many of the job's oldest parts were dropped. Earlier releases leave it out. */
  readonly dropped?: number | undefined
}

export interface ListReply {
  readonly records: readonly WireRecord[]
  /** For each record, the `before` that continues after it. */
  readonly positions: readonly Position[]
  /** Undefined at the end. */
  readonly before: Position | undefined
}
