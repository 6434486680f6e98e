/** A child process that runs example programs in turn, so that the package is loaded only once. */

import { dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import { format, inspect } from 'node:util'
import '../kit/import-bundles.ts'

export interface ProgramResult {
  lines: string[]
  error?: string
}

process.on('message', async (file: string) => {
  const result: ProgramResult = { lines: [] }
  console.log = (...values) => void result.lines.push(...format(...values).split('\n'))
  process.chdir(dirname(file))
  try {
    await import(pathToFileURL(file).href)
  } catch (error) {
    result.error = inspect(error)
  }
  process.send!(result)
})
