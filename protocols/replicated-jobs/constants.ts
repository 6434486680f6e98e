/** Identifiers and limits of replicated jobs. README.md specifies the formats. */

export { MAX_TEXT_BYTES } from '../paged-groups/constants.ts'

export const REPLICATED_JOBS = '/phoenix/replicated-jobs/1.0.0'

/** The name of the Raft group. */
export const JOBS_GROUP = 'jobs'

/** The version in which commands and snapshots are written. Stored ones may have any version from 1 on. */
export const COMMAND_VERSION = 4

/** Jobs in one batch, and runs in one report. */
export const MAX_ITEMS = 4_096
/** The steps and parts in one report. Only a large report has more than `MAX_ITEMS`. */
export const MAX_REPORTED_PARTS = 16_384
/** The combinations of agent, type and priority that may have jobs at one time. */
export const MAX_FLOWS = 10_000
/** The jobs in one `wait` call. */
export const MAX_WAITS = 256
/** The jobs that a client puts in one `follow` call. */
export const MAX_FOLLOWED = 64
/** The size of the parts that its reply has for one job. A `poll` fetches more, so that it delays no other job. */
export const FOLLOWED_BYTES = 4_096
/** How long the leader holds a poll that has no news. */
export const POLL_MS = 5_000
/** How long it holds a first `poll` with `mayHold`. */
export const FIRST_POLL_MS = 20
/** What a job is charged in addition to its bytes, and in version 1 also a part of progress. It bounds their number. */
export const RECORD_OVERHEAD = 1_024
/** What a part takes in memory and on disk, besides its bytes and its job's id. */
export const PART_OVERHEAD = 96
/** The same for a page. The part that starts a command pays it. */
export const PAGE_OVERHEAD = 512
/** The charged size of a finished job of which only the id is kept. */
export const ID_BYTES = 128
/** The charged size of the progress that one job keeps. */
export const MAX_PROGRESS_BYTES = 64 * 2 ** 20
/** The same for its steps. Each is charged `RECORD_OVERHEAD` more than its size. */
export const MAX_STEP_BYTES = 64 * 2 ** 20

/** An undo has room of its own, because the job may have failed at the limit. */
export function maxStepBytes(isUndo: boolean): number {
  return (isUndo ? 2 : 1) * MAX_STEP_BYTES
}

/** The most steps that a record names as not reached. */
export const MAX_UNREACHED = 20

/** The deadline of a wait without a timeout, in ms since 1970. */
export const NEVER = 2 ** 48
/** The most names of one wait. */
export const MAX_AWAITED = 32
/** The size of each list of what a job waits for. */
export const MAX_AWAITED_LIST = { count: 65_536, bytes: 2 ** 20 } as const
export const MAX_NOTIFICATION_NAME_BYTES = 256
export const MAX_NOTIFICATION_BYTES = 2 ** 20
/** The notifications of one job that no wait has taken. Each is charged `RECORD_OVERHEAD` more than its size. */
export const MAX_UNREAD = { count: 1_000, bytes: 16 * 2 ** 20 } as const
/** The most failures that the record of an undo lists. */
export const MAX_UNDO_FAILURES = 10

/** The result of an update. `undoing`: the job has failed or was cancelled, but ends only after its undo. */
export const UpdateResult = { ignored: 0, applied: 1, undoing: 2, duplicate: 3, full: 4 } as const

/** The leader's answer for each job of a submission. */
export const Admission = {
  stored: 0,
  duplicate: 1,
  /** A duplicate with the same source and time, so probably this very message. */
  repeated: 2,
  idReused: 3,
  backlogFull: 4,
  tooManyFlows: 5,
  /** The id is taken by a job that the submitter may not read. */
  otherOwner: 6,
  /** The attempt that submits this child is over. */
  noParent: 7,
  /** Its `onKey` is `skip`, and its key has an unfinished job. */
  skipped: 8
} as const

export const MAX_SCHEDULES = 10_000
export const MAX_SCHEDULE_NAME_BYTES = 256
/** The encoded job of one schedule, and those of all schedules. Each replica keeps them in memory. */
export const MAX_SCHEDULE_BYTES = 65_536
export const MAX_SCHEDULE_TABLE_BYTES = 16 * 2 ** 20

/** The result of a schedule's change or tick. A tick that gets as far as its job has an `Admission` instead. */
export const ScheduleResult = { changed: 16, stale: 17, full: 18, overlap: 19 } as const

/** Owners with few pauses have a reserve beyond this. */
export const MAX_PAUSES = 1_000
/** `covered`: one type cannot be resumed, because the whole agent is paused. */
export const PauseResult = { unchanged: 0, changed: 1, full: 2, covered: 3 } as const

export const MAX_TENANT_BYTES = 256
export const MAX_RESOURCE_BYTES = 128
/** The resources in one `uses` or `budget`, and those that one step reports. */
export const MAX_RESOURCES = 16
export const MAX_AMOUNT = 2 ** 53
/** The most characters in the name of a provider, and in the stem of a step's name. */
export const MAX_LABEL_CHARS = 128
/** Owners with few limits have a reserve beyond this. */
export const MAX_LIMITS = 10_000
/** The longest `per`, in ms. */
export const MAX_PERIOD_MS = 366 * 86_400_000
/** As the tenant of a limit, it stands for each tenant. */
export const EACH_TENANT = '*'

export const LimitResult = { unchanged: 0, changed: 1, full: 2 } as const

/** The leader's answer for each run of a report. */
export const Verdict = {
  /** The run is current, and what was reported is committed. */
  keep: 0,
  /** The job has succeeded or is unknown. The worker forgets it. */
  done: 1,
  /** The attempt is over or superseded. The job may come again, so the worker remembers any commit. */
  drop: 2,
  /** Like `keep`, but there was no room for the reported steps. */
  full: 3,
  /** The job is paused. The worker returns it, unless it has started. */
  recall: 4,
  /** Like `drop`, and the job goes on without this run. */
  moved: 5
} as const

/** The characters of a step's name that a job's record and a child's id show. */
export const SHOWN_CHARS = 300

/** The own name of a step that runs a model's tool, with the tool's name. */
export const TOOL_STEP: RegExp = /^tool (.+?) [\da-f]{20}(?:$|[#/])/
/** The own name of a model call that 0.4.0 has named after its request, with its kind. */
export const FLAT_MODEL_STEP: RegExp = /^(generate|stream) .+ [\da-f]{20}(?:#\d+)?$/
