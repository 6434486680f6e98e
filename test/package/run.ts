/** Runs programs in the projects of the package tests. */

import { execFile } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'

export const run = promisify(execFile)

/** The running Node.js comes first in PATH, and no tool reports its use. */
export const env = {
  ...process.env,
  PATH: `${dirname(process.execPath)}${delimiter}${process.env.PATH}`,
  NEXT_TELEMETRY_DISABLED: '1',
  YARN_ENABLE_TELEMETRY: '0',
  DO_NOT_TRACK: '1'
}

/** Runs a program in a folder, and returns its output. */
export async function runIn(cwd: string, file: string, ...args: string[]): Promise<string> {
  const { stdout } = await run(file, args, { cwd, env, timeout: 300_000, maxBuffer: Infinity })
  return stdout.trim()
}

export const install = (cwd: string, ...args: string[]) =>
  runIn(cwd, 'npm', 'install', '--prefer-offline', '--no-audit', ...args)

export async function writeFiles(folder: string, files: Record<string, string>): Promise<void> {
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true })
    await writeFile(join(folder, name), text)
  }
}
