/** The commands of `phoenix jobs` for many jobs: counts, failures, bulk changes, pauses, limits and schedules. */

import type { Command } from 'commander'
import { PARAMETERS } from '../../../../protocols/http2/query.ts'
import { SCHEDULE_MEMBERS } from '../../../../protocols/http2/replicated-jobs.ts'
import { plural } from '../../../base/plural.ts'
import { systemClock } from '../../../system/clock.ts'
import { escapeControls } from '../../../telemetry/escape.ts'
import type { Cli } from '../../cli.ts'
import { addFlags, type JobFlags, jobsCommand, optionsOf } from '../../job-options.ts'
import { countTable, failureTable, formatSchedule, limitTable, pauseTable, scheduleTable } from '../../job-text.ts'
import { Output } from '../../output.ts'
import { payload, withPayload } from '../../payload.ts'
import { openSession } from '../../session.ts'

type Change = { changed: boolean }

const BULK = [
  ['retry-all', 'retryAll', 'retried', 'Queue failed jobs again, or cancelled ones with --state cancelled'],
  ['cancel-all', 'cancelAll', 'cancelled', 'Cancel unfinished jobs'],
  ['purge', 'purge', 'purged', 'Delete finished jobs and free their ids']
] as const
const PAUSES = [
  ['pause', 'paused', 'already paused', 'Start no more jobs of an agent; running jobs finish, and new ones are stored'],
  ['resume', 'resumed', 'no such pause', 'End all pauses of an agent, or that of one type']
] as const
const NO_JOBS = ', but no job has this agent and type. Check the spelling.'
const PURGE_NOTE =
  "\nThe data stays in the voters' files at first. See docs/job-reference.md#when-deleted-data-leaves-the-disk."
const LIMIT_EXAMPLES = [
  '--agent writer --concurrency 50',
  "--agent writer --tenant '*' --concurrency 5",
  '--tenant acme --weight 3',
  '--resource tokens --rate 400000 --per 1m'
]
const PROGRESS_MS = 1_000

export function jobsControl(jobs: Command, cli: Cli): void {
  /** The command's first argument and its flags become the parameters. A further argument is an agent, and then data. */
  const calls = <T>(command: Command, operation: string, format: (result: T) => string): Command =>
    command.action(async () => {
      const [flags, [name, agent, argument]] = [command.opts<JobFlags>(), command.processedArgs]
      const output = new Output(cli, flags)
      const [options, read] = [optionsOf(flags), await payload(argument, cli.stdin, flags)]
      await using session = await openSession(cli, flags)
      const job = agent === undefined ? {} : { agent, data: await read(session) }
      const result = (await session.call(operation, { ...options, ...job, name })) as T
      output.value(result, format(result))
    })

  const counts = jobsCommand(jobs, 'counts', "Count each agent's jobs by state, and show its largest tenants", '')
  calls(counts, 'jobs.counts', countTable)
  const failures = jobsCommand(jobs, 'failures', 'Group failed jobs by error, largest group first', '--since 2h')
  calls(addFlags(failures, PARAMETERS.failures), 'jobs.failures', failureTable)
  for (const [name, method, done, description] of BULK) {
    const command = jobsCommand(jobs, name, description, '--agent worker --since 2h --dry-run')
    if (name === 'purge') command.addHelpText('after', PURGE_NOTE)
    addFlags(command, PARAMETERS[method]).action((flags: JobFlags) => bulk(cli, `jobs.${method}`, done, flags))
  }
  for (const [name, done, unchanged, description] of PAUSES) {
    const command = jobsCommand(jobs, name, description, 'worker', 'worker --type render')
    addFlags(command, PARAMETERS.pause).argument('<agent>')
    calls(
      command,
      `jobs.${name}`,
      ({ changed, hasJobs = true }: Change & { hasJobs?: boolean }) =>
        (changed ? done : unchanged) + (hasJobs ? '' : NO_JOBS)
    )
  }
  calls(jobsCommand(jobs, 'pauses', 'List the pauses', ''), 'jobs.pauses', pauseTable)

  const limit = jobsCommand(jobs, 'limit', 'Create or replace a limit, with all its settings', ...LIMIT_EXAMPLES)
  calls(addFlags(limit, PARAMETERS.limit), 'jobs.limit', ({ changed }: Change) => (changed ? 'limited' : 'unchanged'))
  const unlimit = jobsCommand(jobs, 'unlimit', 'Remove the limit with exactly this selector', '--agent writer')
  calls(addFlags(unlimit, PARAMETERS.unlimit), 'jobs.unlimit', ({ changed }: Change) =>
    changed ? 'removed' : 'no such limit'
  )
  const lift = jobsCommand(jobs, 'lift-holds', "End the holds of providers' 429s", '--agent writer --tenant acme')
  calls(addFlags(lift, PARAMETERS.liftHolds), 'jobs.liftHolds', ({ changed }: Change) =>
    changed ? 'lifted' : 'no such hold'
  )
  calls(
    jobsCommand(jobs, 'limits', 'List the limits with their use and largest tenants', ''),
    'jobs.limits',
    limitTable
  )

  const schedules = jobs.command('schedules').description('Manage the recurring jobs')
  const ofOne = (name: string, description: string, example = 'nightly'): Command =>
    jobsCommand(schedules, name, description, example).argument('<name>', 'the name of the schedule')
  const list = calls(jobsCommand(schedules, 'list', 'List the schedules', ''), 'schedules', scheduleTable)
  schedules.addHelpText(
    'after',
    () => `\nWithout a command it runs "list", with its options:\n\n${list.helpInformation()}`
  )
  calls(ofOne('show', 'Show a schedule with its data'), 'schedule', formatSchedule)
  const declare = ofOne(
    'declare',
    'Create or replace a schedule',
    `nightly worker '{"days":1}' --cron '0 2 * * *'`
  ).argument('<agent>', 'the agent that runs its jobs')
  withPayload(declare)
    .requiredOption('--cron <expression>', 'five fields, or six if the first is the second')
    .option('--timezone <zone>', 'an IANA time zone (default: UTC)')
    .option('--overlap <mode>', 'skip or allow a tick while the previous job is unfinished (default: skip)')
  const ofJob = Object.entries(PARAMETERS.submit).filter(([name]) => name in SCHEDULE_MEMBERS)
  calls(addFlags(declare, Object.fromEntries(ofJob)), 'jobs.schedule', formatSchedule)
  const run = ofOne('run', "Submit a schedule's job now; its ticks do not move")
  calls(run, 'jobs.runSchedule', ({ id }: { id: string }) => `stored ${escapeControls(id)}`)
  calls(ofOne('delete', 'Delete a schedule; its jobs remain'), 'deleteSchedule', () => 'deleted')
}

async function bulk(cli: Cli, operation: string, done: string, flags: JobFlags & { dryRun?: true }): Promise<void> {
  const [output, options, { dryRun }] = [new Output(cli, flags), optionsOf(flags, true), flags]
  await using session = await openSession(cli, flags)
  const verb = dryRun ? `would have ${done}` : done
  let [count, printedAt] = [0, systemClock.monotonic()]
  try {
    for await (count of session.stream(operation, options) as AsyncIterable<number>) {
      if (systemClock.monotonic() - printedAt < PROGRESS_MS) continue
      printedAt = systemClock.monotonic()
      output.note(`${verb} ${plural(count, 'job')} so far`)
    }
  } catch (error) {
    // The batch in flight may have been applied too.
    if (count > 0 || cli.signal.aborted)
      output.value({ count, dryRun, incomplete: true }, `${verb} at least ${plural(count, 'job')} before it stopped`)
    throw error
  }
  output.value({ count, dryRun }, `${verb} ${plural(count, 'job')}`)
}
