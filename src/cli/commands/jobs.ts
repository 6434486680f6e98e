/** `phoenix jobs`: reads and controls the replicated jobs of a mesh. */

import { type Command, Option } from 'commander'
import { MeshError, RemoteError } from '../../../protocols/errors.ts'
import { JOB_STATES } from '../../../protocols/replicated-jobs/messages.ts'
import { describeJob, failureOf, hasResult, isFinished, SKIP_PROGRESS } from '../../jobs/records.ts'
import type { JobRecord, JobUpdate, ScheduleRecord } from '../../jobs/types.ts'
import { type Cli, ExitError, type Register } from '../cli.ts'
import { formatJob, jobTable, scheduleTable } from '../job-text.ts'
import { count, milliseconds, withSession } from '../options.ts'
import { formatJson, Output } from '../output.ts'
import { openSession, type Session, type SessionFlags } from '../session.ts'

interface Flags extends SessionFlags {
  json?: boolean
  timeout?: number
}
type ListFlags = Flags & { agent?: string; state?: string; limit: number }
type ResultFlags = Flags & { progress?: boolean }

const EXIT_NO_RESULT = 3
const EXIT_UNFINISHED = 4

export const jobs: Register = (program, cli) => {
  const group = program.command('jobs').description('Inspect, cancel and retry replicated jobs')
  group.addHelpText('after', OWNER_NOTE)
  const command = (name: string, description: string, isDefault = false): Command =>
    withSession(group.command(name, { isDefault }).description(description)).option(
      '--timeout <ms>',
      name === 'result' ? RESULT_TIMEOUT : 'how long to wait for the control plane (default: 10000)',
      milliseconds
    )
  const jobCommand = (name: string, description: string): Command =>
    command(name, description)
      .argument('<agent>', 'the agent that runs the job')
      .argument('<id>', 'the id that phoenix send --replicated printed, or was given')
  const example = (...lines: string[]): string =>
    `\nExample${lines.length > 1 ? 's' : ''}:${lines.map((line) => `\n  $ phoenix jobs ${line}`).join('')}`

  command('list', 'List jobs, newest first', true)
    .option('--agent <name>', 'list only the jobs of this agent')
    .addOption(new Option('--state <state>', 'list only the jobs in this state').choices(JOB_STATES))
    .option('--limit <n>', 'the most jobs to list; 0 lists all', count, 100)
    .addHelpText('after', example('list', 'list --agent worker --state failed --limit 0 --json'))
    .action((flags: ListFlags) => list(cli, flags))
  jobCommand('show', 'Show a job with its data, progress and outcome')
    .addHelpText('after', example('show worker order-7'))
    .action(async (agent: string, id: string, flags: Flags) => {
      await using session = await openSession(cli, flags)
      const job = (await session.call('job', { agent, id, data: true, timeout: flags.timeout })) as JobRecord
      new Output(cli, flags).value(job, formatJob(job))
    })
  jobCommand('result', 'Wait for a job to finish and print its result')
    .option('--progress', 'print its progress on standard error; with --json, as lines before the record')
    .addHelpText('after', example('result worker order-7', 'result worker order-7 --progress --timeout 5m'))
    .addHelpText('after', RESULT_EXIT_CODES)
    .action((agent: string, id: string, flags: ResultFlags) => result(cli, agent, id, flags))
  for (const [name, description, done] of CHANGES) {
    jobCommand(name, description)
      .addHelpText('after', example(`${name} worker order-7`))
      .action(async (agent: string, id: string, flags: Flags) => {
        await using session = await openSession(cli, flags)
        await session.call(`${name}Job`, { agent, id, timeout: flags.timeout })
        new Output(cli, flags).line({ agent, id, [done]: true }, `${done} ${id}`)
      })
  }
  command('schedules', 'List the recurring jobs')
    .addHelpText('after', example('schedules'))
    .action(async (flags: Flags) => {
      await using session = await openSession(cli, flags)
      const schedules = (await session.call('schedules', { timeout: flags.timeout })) as ScheduleRecord[]
      new Output(cli, flags).value(schedules, schedules.length === 0 ? 'no schedules' : scheduleTable(schedules))
    })
}

const CHANGES = [
  ['cancel', 'Cancel an unfinished job and abort its handler', 'cancelled'],
  ['retry', 'Queue a failed or cancelled job again', 'retried']
] as const

const OWNER_NOTE = `
Submit a job with phoenix send --replicated. Under access rules, a command can use only the jobs that its node
owns, unless the node is an admin. With --bootstrap and no role, that node owns none, so use --data.`

const RESULT_TIMEOUT = 'how long to wait for the job; 0 only checks (default: no limit)'
const RESULT_EXIT_CODES = `
Exit codes: 0 the job succeeded, ${EXIT_NO_RESULT} it ended without a result, ${EXIT_UNFINISHED} it did not finish within --timeout,
1 it is unknown or the control plane did not answer within 10 s, 2 bad usage.`

async function list(cli: Cli, flags: ListFlags): Promise<void> {
  const output = new Output(cli, flags)
  const { agent, state, limit, timeout } = flags
  await using session = await openSession(cli, flags)
  const rows: JobRecord[] = []
  let [listed, hasMore] = [0, false]
  for await (const job of session.stream('jobs', { agent, state, timeout })) {
    hasMore = limit > 0 && listed++ === limit
    if (hasMore) break
    if (output.json) output.value(job, '')
    else rows.push(job as JobRecord)
  }
  if (!output.json) output.value(rows, rows.length === 0 ? 'no jobs' : jobTable(rows))
  if (hasMore) output.note(`These are the newest ${limit} jobs. Pass --limit 0 to list all.`)
}

async function result(cli: Cli, agent: string, id: string, flags: ResultFlags): Promise<void> {
  const output = new Output(cli, flags)
  await using session = await openSession(cli, flags)
  // This call has a timeout even if the wait has none, so a mesh without a control plane is reported.
  let job = (await session.call('job', { agent, id })) as JobRecord
  if (isFinished(job.state) ? flags.progress : flags.timeout !== 0) job = await follow(session, job, flags, output)
  if (!isFinished(job.state)) {
    const message = `${describeJob(job)} is still ${job.state} after ${flags.timeout} ms. Run the command again to keep waiting.`
    throw new ExitError(EXIT_UNFINISHED, new MeshError('ERR_TIMEOUT', message))
  }
  if (output.json) output.value(job, '')
  else if (job.result !== undefined) output.reply({ data: job.result })
  if (hasResult(job)) return
  const { name, code, message } = failureOf(job)
  throw new ExitError(EXIT_NO_RESULT, new RemoteError({ name, code, message, retryable: false }))
}

/** Returns the latest record once the job has finished or the timeout has passed. */
async function follow(session: Session, first: JobRecord, flags: ResultFlags, output: Output): Promise<JobRecord> {
  const { agent, id } = first
  const timeout = isFinished(first.state) ? undefined : flags.timeout
  const updates = session.stream('watchJob', { agent, id, timeout, after: flags.progress ? 0 : SKIP_PROGRESS })
  let job = first
  for await (const update of updates as AsyncIterable<JobUpdate>) {
    if (update.skipped !== undefined) output.note(`${update.skipped} part(s) of progress were dropped to make room`)
    if (update.kind === 'state') job = update.job
    else if (output.json) output.value(update, '')
    else output.note(`progress ${update.sequence}: ${formatJson(update.progress)}`)
  }
  return job
}
