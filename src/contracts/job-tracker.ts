/** Builds the members of a typed client that read and notify the jobs of one operation. */

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { invalidOption } from '../base/core/option-errors.ts'
import type {
  GetJobOptions,
  JobRecord,
  JobUpdate,
  ListJobsOptions,
  NotifyOptions,
  NotifyStatus,
  WatchJobOptions
} from '../messaging/job-types.ts'
import { compile } from './define.ts'
import { oneOf, validOutput } from './job-values.ts'
import { runValidator } from './run-validator.ts'
import type { AgentContract, JobTracker, JobValueEvent } from './types.ts'
import { validationError } from './validate.ts'

/** The part of `node.jobs` that a typed client uses. A job of another `type` fails with `ERR_NO_JOB`. */
export interface JobReader {
  get(agent: string, id: string, options?: GetJobOptions, type?: string): Promise<JobRecord | undefined>
  watch(agent: string, id: string, options?: WatchJobOptions, type?: string): AsyncIterable<JobUpdate>
  list(options: ListJobsOptions): AsyncIterable<JobRecord>
  notify(agent: string, id: string, name: string, data?: unknown, options?: NotifyOptions): Promise<NotifyStatus>
}

export interface TrackerComponents {
  readonly jobs: JobReader
  emit(event: JobValueEvent): void
}

export function createJobTracker(node: TrackerComponents, contract: AgentContract, type: string): JobTracker<unknown> {
  const { jobs } = node
  const agent = contract.name
  const { progress, notifications } = compile(contract).jobs.get(type) ?? {}
  const validator = (): ProgressValidator | undefined => progress && new ProgressValidator(progress, agent, type, node)
  return {
    async get(id, options) {
      const record = await jobs.get(agent, id, options, type)
      return record && (validator()?.record(record) ?? record)
    },
    list(options) {
      const records = jobs.list({ ...options, agent, type })
      return validator()?.records(records) ?? records
    },
    watch(id, options) {
      const updates = jobs.watch(agent, id, options, type)
      return validator()?.updates(id, updates) ?? updates
    },
    async notify(id: string, name: string, data?: unknown, options?: NotifyOptions) {
      if (notifications !== undefined) {
        if (!Object.hasOwn(notifications, name))
          throw invalidOption('name', `a notification of "${type}": ${oneOf(Object.keys(notifications))}`)
        const { issues } = await runValidator(notifications[name]!, data)
        if (issues) throw validationError(name, issues)
      }
      // The worker validates too, so it needs the data before any transform.
      return jobs.notify(agent, id, name, data, options)
    }
  }
}

/**
 * Validates the progress that one call reads. The reader does so, because the writer may be an older deployment or an
 * HTTP worker, and because no job should fail over its progress.
 */
class ProgressValidator {
  readonly #validate: (id: string, progress: unknown) => ReturnType<typeof validOutput>

  constructor(schema: StandardSchemaV1, agent: string, type: string, node: TrackerComponents) {
    let isReported = false
    this.#validate = (id, progress) =>
      validOutput(schema, progress, `progress of ${type}`, (message) => {
        if (!isReported) node.emit({ kind: 'invalid-progress', agent, id, message })
        isReported = true
      })
  }

  async record(record: JobRecord): Promise<JobRecord> {
    if (record.progress === undefined) return record
    return { ...record, progress: (await this.#validate(record.id, record.progress))?.value }
  }

  async *records(records: AsyncIterable<JobRecord>): AsyncGenerator<JobRecord> {
    for await (const record of records) yield this.record(record)
  }

  async *updates(id: string, updates: AsyncIterable<JobUpdate>): AsyncGenerator<JobUpdate> {
    let skipped = 0
    for await (const update of updates) {
      const valid = await this.#update(id, update)
      skipped += update.skipped ?? 0
      if (valid === undefined) skipped++
      else {
        yield skipped > 0 ? { ...valid, skipped } : valid
        skipped = 0
      }
    }
  }

  async #update(id: string, update: JobUpdate): Promise<JobUpdate | undefined> {
    if (update.kind === 'state') return { ...update, job: await this.record(update.job) }
    const output = await this.#validate(id, update.progress)
    return output && { ...update, progress: output.value }
  }
}
