import { CommanderError } from 'commander'
import { MeshError } from '../../protocols/errors.ts'
import { type Cli, ExitError } from './cli.ts'
import { escapeKeyId } from './key-id-argument.ts'
import { Output } from './output.ts'
import { createProgram } from './program.ts'

/** Runs one command line and resolves with its exit code: 0 success, 1 failure, 2 bad usage, or an `ExitError`'s. */
export async function run(args: string[], cli: Cli): Promise<number> {
  const output = new Output(cli, { json: args.includes('--json') })
  try {
    await createProgram(cli).parseAsync(escapeKeyId(args), { from: 'user' })
    return 0
  } catch (error) {
    if (error instanceof CommanderError) return usage(error, output)
    output.error(error instanceof ExitError ? error.cause : error)
    if (error instanceof ExitError) return error.exitCode
    return isUsage(error) ? 2 : 1
  }
}

/** Commander also throws after printing the help or the version. */
function usage(error: CommanderError, output: Output): 0 | 2 {
  if (error.exitCode === 0) return 0
  // Without arguments, the help has already been printed.
  if (error.code !== 'commander.help') output.error(new MeshError('ERR_USAGE', error.message.replace(/^error: /, '')))
  return 2
}

/** An invalid topic or setting counts as a usage error, whatever the setting's source. */
function isUsage(error: unknown): boolean {
  if (!(error instanceof MeshError)) return false
  if (error.code === 'ERR_USAGE' || error.code === 'ERR_INVALID_TOPIC') return true
  return error.code === 'ERR_CONFIG' && error.details?.source !== undefined
}
