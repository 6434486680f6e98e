/** Runs the example programs of every page. docs/development.md describes the conventions. */

import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { sourceProject } from '../kit/project.ts'
import { BLOCKS, isProgram, pageName } from './blocks.ts'
import type { ProgramResult } from './program-runner.ts'

const TIMEOUT_MS = 90_000

const PROGRAMS = BLOCKS.filter(isProgram).map(({ page, line, text }) => ({
  location: `${page}:${line}`,
  file: `${pageName(page)}-${line}/main.ts`,
  text
}))

describe('the example programs', () => {
  let project: Awaited<ReturnType<typeof sourceProject>>
  let runner: ChildProcess | undefined

  before(async () => {
    assert(PROGRAMS.length > 0)
    project = await sourceProject()
    for (const { file, text } of PROGRAMS) {
      await mkdir(join(project.path, dirname(file)))
      await writeFile(join(project.path, file), text)
    }
  })

  after(async () => {
    try {
      if (runner === undefined) return
      runner.disconnect()
      const [code] = await once(runner, 'exit', { signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => [])
      assert.equal(code, 0, 'An example left a node, server or timer running.')
    } finally {
      runner?.kill('SIGKILL')
      await project[Symbol.asyncDispose]()
    }
  })

  async function run(file: string): Promise<string[]> {
    runner ??= fork(join(import.meta.dirname, 'program-runner.ts'), { execArgv: [] })
    runner.send(join(project.path, file))
    try {
      const [result] = await once(runner, 'message', { signal: AbortSignal.timeout(TIMEOUT_MS) })
      const { lines, error } = result as ProgramResult
      assert(error === undefined, error)
      return lines
    } catch (error) {
      // The next program gets a new process, because this one may have leftovers.
      runner.kill('SIGKILL')
      runner = undefined
      throw error
    }
  }

  for (const { location, file, text } of PROGRAMS) {
    it(`print their documented output: ${location} ${location.startsWith('README') ? '[fast]' : '[slow]'}`, async () => {
      const expected = Array.from(text.matchAll(/\/\/ → (.*)$/gm)).flatMap(([, lines]) => lines!.split(' → '))
      assert.deepEqual(await run(file), expected)
    })
  }
})
