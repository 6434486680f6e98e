import { CommanderError } from 'commander'
import { MeshError } from '../../protocols/errors.ts'
import { hasTicket } from '../telemetry/ticket-text.ts'
import { type Cli, ExitError } from './cli.ts'
import { escapeKeyId } from './key-id-argument.ts'
import { mistypedCommand } from './mistyped-command.ts'
import { Output } from './output.ts'
import { createProgram } from './program.ts'

/** Runs one command line and resolves with its exit code: 0 success, 1 failure, 2 bad usage, or an `ExitError`'s. */
export async function run(args: string[], cli: Cli): Promise<number> {
  const output = new Output(cli, { json: args.includes('--json') })
  const program = createProgram(cli)
  try {
    await program.parseAsync(escapeKeyId(args), { from: 'user' })
    return 0
  } catch (thrown) {
    const error = firstFailure(thrown)
    const mistyped = mistypedCommand(program, args)
    if (error instanceof CommanderError) {
      if (args.some(hasTicket) && !args.some((arg) => /^(--join\b|withdraw)/.test(arg)))
        return usage(error, output, 'To use a ticket, run "phoenix start --join TICKET".')
      const isMistyped = mistyped?.isClose || error.code === 'commander.excessArguments'
      return usage(error, output, isMistyped ? mistyped?.message : undefined)
    }
    output.error(error instanceof ExitError ? error.cause : error)
    // `phoenix consensus membrs` is valid usage, which asks for a group of that name.
    if (mistyped?.isClose) output.note(mistyped.message)
    if (error instanceof ExitError) return error.exitCode
    return isUsage(error) ? 2 : 1
  }
}

/** A command that has failed often leaves work behind, so that the stop of its temporary node fails as well. */
function firstFailure(error: unknown): unknown {
  // Node.js 22 has no global `SuppressedError`.
  return error instanceof Error && 'suppressed' in error ? firstFailure(error.suppressed) : error
}

/** Commander also throws after printing the help or the version. */
function usage(error: CommanderError, output: Output, message = error.message.replace(/^error: /, '')): 0 | 2 {
  if (error.exitCode === 0) return 0
  // Without arguments, the help has already been printed.
  if (error.code !== 'commander.help') output.error(new MeshError('ERR_USAGE', message))
  return 2
}

/** An invalid topic or setting counts as a usage error, whatever the setting's source. */
function isUsage(error: unknown): boolean {
  if (!(error instanceof MeshError)) return false
  if (error.code === 'ERR_USAGE' || error.code === 'ERR_INVALID_TOPIC') return true
  return error.code === 'ERR_CONFIG' && error.details?.source !== undefined
}
