/** The flags that the commands of `phoenix jobs` share. */

import type { Command } from 'commander'
import { parseAmounts } from '../../protocols/http2/amounts.ts'
import type { QueryParameters } from '../../protocols/http2/query.ts'
import { parseJobOptions } from '../jobs/filter-text.ts'
import { systemClock } from '../system/clock.ts'
import { collect, count, decimal, duration, examples, milliseconds, withSession } from './options.ts'
import type { PayloadFlags } from './payload.ts'
import type { SessionFlags } from './session.ts'

export type JobFlags = SessionFlags &
  PayloadFlags & {
    json?: boolean
    timeout?: number
    limit?: number
    discardSteps?: boolean
    budget?: string[]
  }

/** The other integer parameters are durations. */
const COUNTS = ['maxRetries', 'concurrency']
/** These flags concern the command, and are not passed on. */
const COMMAND_FLAGS = ['json', 'data', 'bootstrap', 'joinTimeout', 'limit', 'text', 'bytes']
const TIMEOUT = 'how long to wait for the control plane (default: 10000)'
const RESULT_TIMEOUT = 'how long to wait for the job; 0 only checks (default: no limit)'

/** Adds a command to `group`. Each usage is the text of an example after the command's name. */
export function jobsCommand(group: Command, name: string, description: string, ...usages: string[]): Command {
  const path = group.name() === 'jobs' ? name : `${group.name()} ${name}`
  const lines = usages.map((usage) => `jobs ${path} ${usage}`.trimEnd())
  return withSession(group.command(name, { isDefault: name === 'list' }).description(description))
    .option('--timeout <ms>', name === 'result' ? RESULT_TIMEOUT : TIMEOUT, milliseconds)
    .addHelpText('after', examples(...lines))
    .hook('preAction', (command) => {
      // An unset shell variable leaves an empty value. Without quotes, it makes the next flag the value.
      for (const [key, value] of Object.entries(command.opts()))
        if (value === '' || command.options.some(({ long }) => long === value)) command.error(`${flagOf(key)} is empty`)
    })
}

/** Adds a flag for each parameter of an HTTP route. */
export function addFlags(command: Command, parameters: QueryParameters): Command {
  for (const [name, [type, text]] of Object.entries(parameters)) {
    const description = text[0]!.toLowerCase() + text.slice(1)
    if (type === 'integer') command.option(`${flagOf(name)} <n>`, description, COUNTS.includes(name) ? count : duration)
    else if (type === 'number') command.option(`${flagOf(name)} <n>`, description, decimal)
    else if (type === 'amounts') command.option(`${flagOf(name)} <resource:amount>`, description, collect)
    else command.option(type === 'boolean' ? flagOf(name) : `${flagOf(name)} <value>`, description)
  }
  return command
}

/** The flags that are options of a `node.jobs` call. */
export function optionsOf(flags: JobFlags, isBulk = false): object {
  const options = Object.fromEntries(Object.entries(flags).filter(([name]) => !COMMAND_FLAGS.includes(name)))
  return parseJobOptions({ ...options, ...budgetOf(flags) }, systemClock.now(), isBulk, flagOf)
}

/** The option for `--budget`, or no option. */
export function budgetOf({ budget }: Pick<JobFlags, 'budget'>): { budget?: Record<string, number> } {
  return budget === undefined ? {} : { budget: parseAmounts(budget, '--budget') }
}

function flagOf(option: string): string {
  return `--${option.replace(/[A-Z]/g, '-$&').toLowerCase()}`
}
