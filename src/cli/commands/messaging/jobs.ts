/** `phoenix jobs`: reads and controls the replicated jobs of a mesh. */

import type { Command } from 'commander'
import { MeshError, RemoteError } from '../../../../protocols/errors.ts'
import { JOB_FILTER, PARAMETERS } from '../../../../protocols/http2/query.ts'
import { plural } from '../../../base/plural.ts'
import { describeJob, failureOf, hasResult, isFinished, SKIP_PROGRESS } from '../../../jobs/records.ts'
import type { JobRecord, JobUpdate, NotifyStatus } from '../../../jobs/types.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import { type Cli, ExitError, type Register } from '../../cli.ts'
import { addFlags, budgetOf, type JobFlags, jobsCommand, optionsOf } from '../../job-options.ts'
import { formatJob, jobTable, selectorText, waitText } from '../../job-text.ts'
import { count } from '../../options.ts'
import { formatJson, Output } from '../../output.ts'
import { payload, withPayload } from '../../payload.ts'
import { openSession, type Session } from '../../session.ts'
import { jobsControl } from './jobs-control.ts'

type ListFlags = JobFlags & { limit: number }
type ResultFlags = JobFlags & { progress?: boolean }
type NotifyFlags = JobFlags & { id?: string }
type Notification = Record<'agent' | 'id' | 'name', string>

const EXIT_NO_RESULT = 3
const EXIT_UNFINISHED = 4
const MAX_SHOWN_CHILDREN = 100

export const jobs: Register = (program, cli) => {
  const group = program.command('jobs').description('Inspect and control replicated jobs')
  group.addHelpText('after', OWNER_NOTE)
  const jobCommand = (name: string, description: string, ...examples: string[]): Command =>
    withJob(jobsCommand(group, name, description, 'worker order-7', ...examples))

  addFlags(jobsCommand(group, 'list', 'List jobs, newest first', '', '--state failed --since 2h --json'), JOB_FILTER)
    .option('--limit <n>', 'the most jobs to list; 0 lists all', count, 100)
    .action((flags: ListFlags) => list(cli, flags))
  jobCommand('show', 'Show a job with its data, outcome, attempts, steps, unread notifications and children').action(
    (agent: string, id: string, flags: JobFlags) => show(cli, agent, id, flags)
  )
  jobCommand('result', 'Wait for a job to finish and print its result', 'worker order-7 --progress --timeout 5m')
    .option('--progress', 'print its progress on standard error; with --json, as lines before the record')
    .addHelpText('after', RESULT_EXIT_CODES)
    .action((agent: string, id: string, flags: ResultFlags) => result(cli, agent, id, flags))
  const notification = withJob(
    jobsCommand(group, 'notify', 'Send a job a notification for its ctx.waitFor()', ...NOTIFY_EXAMPLES)
  ).argument('<name>', 'the name that the job waits for, now or later')
  withPayload(notification)
    .option('--id <id>', "an idempotency key, unique among the job's notifications")
    .addHelpText('after', NOTIFY_EXIT_CODES)
    .action((agent: string, id: string, name: string, data: string | undefined, flags: NotifyFlags) =>
      notify(cli, { agent, id, name }, data, flags)
    )
  jobCommand('cancel', 'Cancel a job and its descendants if they are unfinished, and abort their handlers').action(
    (agent: string, id: string, flags: JobFlags) => cancel(cli, agent, id, flags)
  )
  addFlags(
    jobCommand('retry', 'Queue a failed or cancelled job again', 'worker order-7 --budget tokens:3000000'),
    PARAMETERS.retry
  ).action((agent: string, id: string, flags: JobFlags) => retry(cli, agent, id, flags))
  jobsControl(group, cli)
}

function withJob(command: Command): Command {
  return command
    .argument('<agent>', 'the agent that runs the job')
    .argument('<id>', 'the id that phoenix send --replicated printed, or was given')
}

const OWNER_NOTE = `
Submit a job with phoenix send --replicated. Under access rules, a command can use only the jobs that its node
owns, unless the node is an admin. With --bootstrap and no role, that node owns none, so use --data.`

const PAUSE_NOTE = 'A paused job starts only after phoenix jobs resume. See phoenix jobs pauses.'
const LIMIT_NOTE = 'phoenix jobs limits shows each limit with its use.'
const BUDGET_NOTE = 'To continue, run phoenix jobs retry with a higher --budget on the job that has the budget.'
const POOL_NOTE = 'A failing pool runs only probes until one succeeds. phoenix jobs show has the errors of a job.'
const RESULT_EXIT_CODES = `
Exit codes: 0 the job succeeded, ${EXIT_NO_RESULT} it ended without a result, ${EXIT_UNFINISHED} it did not finish within --timeout,
1 it is unknown or the control plane did not answer within 10 s, 2 bad usage.`
const NOTIFY_EXAMPLES = ['worker order-7 approve', `worker order-7 approve '{"by":"ada"}' --id click-1`]
const NOTIFY_EXIT_CODES = `
Exit codes: 0 the notification was stored or is a duplicate, 1 it was not stored, as when the job is unknown or has
finished, 2 bad usage.`

async function list(cli: Cli, flags: ListFlags): Promise<void> {
  const output = new Output(cli, flags)
  const [options, { limit }] = [optionsOf(flags), flags]
  await using session = await openSession(cli, flags)
  const rows: JobRecord[] = []
  let [listed, hasMore] = [0, false]
  for await (const job of session.stream('jobs.list', options)) {
    hasMore = limit > 0 && listed++ === limit
    if (hasMore) break
    if (output.json) output.value(job, '')
    else rows.push(job as JobRecord)
  }
  if (!output.json) output.value(rows, jobTable(rows))
  if (hasMore) output.note(`These are the newest ${plural(limit, 'job')}. Pass --limit 0 to list all.`)
  if (rows.some((job) => job.paused)) output.note(PAUSE_NOTE)
  if (rows.some((job) => job.limitedBy)) output.note(LIMIT_NOTE)
  if (rows.some((job) => job.poolFailing && !job.paused)) output.note(POOL_NOTE)
}

async function show(cli: Cli, agent: string, id: string, flags: JobFlags): Promise<void> {
  const output = new Output(cli, flags)
  const { timeout } = flags
  await using session = await openSession(cli, flags)
  const job = (await session.call('job', { agent, id, data: true, steps: true, timeout })) as JobRecord
  const children: JobRecord[] = []
  for await (const child of session.stream('jobs.list', { parent: { agent, id }, timeout }))
    if (children.push(child as JobRecord) === MAX_SHOWN_CHILDREN) break
  output.value({ ...job, children: children[0] && children }, formatJob(job, children))
  if (children.length === MAX_SHOWN_CHILDREN)
    output.note('These are the newest children. For all, use phoenix jobs list with --parent-agent and --parent-id.')
  if (job.limitedBy) output.note(LIMIT_NOTE)
  if (job.state === 'failed' && job.error?.code === 'ERR_BUDGET_EXCEEDED') output.note(BUDGET_NOTE)
  if (job.paused) output.note(PAUSE_NOTE)
}

async function notify(cli: Cli, to: Notification, argument: string | undefined, flags: NotifyFlags): Promise<void> {
  const output = new Output(cli, flags)
  const read = await payload(argument, cli.stdin, flags)
  await using session = await openSession(cli, flags)
  const data = argument === undefined ? {} : { data: await read(session) }
  const params = { ...to, ...data, notificationId: flags.id, timeout: flags.timeout }
  const status = (await session.call('jobs.notify', params)) as NotifyStatus
  if (status === 'finished') {
    const message = `${describeJob(to)} has finished or is being undone, so the notification was not stored.`
    throw new MeshError('ERR_CONFLICT', message, { details: { ...to, status } })
  }
  output.line({ ...to, status }, `${status} ${to.name} for ${to.id}`)
}

async function cancel(cli: Cli, agent: string, id: string, flags: JobFlags): Promise<void> {
  const output = new Output(cli, flags)
  await using session = await openSession(cli, flags)
  const params = { agent, id, timeout: flags.timeout }
  const finished = (await session.call('cancelJob', params)) as { state: string } | null
  if (finished) {
    const text = `cancelled the unfinished descendants of ${id}, which had already ${finished.state}`
    output.line({ agent, id, cancelled: false, state: finished.state, descendantsCancelled: true }, text)
    return
  }
  // The cancellation has happened, even if the record cannot be read.
  const job = (await session.call('job', params).catch(() => undefined)) as JobRecord | undefined
  if (job?.undo?.state === 'running')
    output.line({ agent, id, cancelled: true, undoing: true }, `cancelled ${id}, which ends once its steps are undone`)
  else output.line({ agent, id, cancelled: true }, `cancelled ${id}`)
}

async function retry(cli: Cli, agent: string, id: string, flags: JobFlags): Promise<void> {
  const [{ discardSteps, timeout }, { budget }] = [flags, budgetOf(flags)]
  await using session = await openSession(cli, flags)
  await session.call('jobs.retry', { agent, id, timeout, discardSteps, budget })
  new Output(cli, flags).line({ agent, id, retried: true }, `retried ${id}`)
}

async function result(cli: Cli, agent: string, id: string, flags: ResultFlags): Promise<void> {
  const output = new Output(cli, flags)
  await using session = await openSession(cli, flags)
  // This call has a timeout even if the wait has none, so a mesh without a control plane is reported.
  let job = (await session.call('job', { agent, id })) as JobRecord
  if (job.paused) output.note(PAUSE_NOTE)
  if (job.limitedBy) output.note(`The job waits for the limit on ${escapeControls(selectorText(job.limitedBy))}.`)
  if (job.waitingFor) output.note(`The job waits for ${escapeControls(waitText(job)!)}.`)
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
    else {
      const origin = update.step === undefined ? '' : ` of step ${escapeControls(update.step)}`
      output.note(`progress ${update.sequence}${origin}: ${formatJson(update.progress)}`)
    }
  }
  return job
}
