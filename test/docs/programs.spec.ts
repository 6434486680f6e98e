/** Compiles and runs the example programs of every page. docs/development.md describes the conventions. */

import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { ROOT, sourceProject } from '../kit/project.ts'
import { typeErrors } from '../kit/type-errors.ts'
import type { ProgramResult } from './program-runner.ts'

const TIMEOUT_MS = 90_000

const PROGRAMS = ['README.md', ...globSync('docs/**/*.md', { cwd: ROOT }).sort()].flatMap((page) => {
  const markdown = readRepositoryFile(page)
  return fences(markdown)
    .filter(({ language, text }) => language === 'ts' && text.startsWith('import '))
    .map(({ line, text }) => ({
      location: `${page}:${line}`,
      file: `${basename(page, '.md')}-${line}/main.ts`,
      text,
      runnable: !markdown.split('\n')[line - 1]!.includes('no-run')
    }))
})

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

  for (const { location, file, text } of PROGRAMS.filter(({ runnable }) => runnable)) {
    it(`print their documented output: ${location}${location.startsWith('README') ? '' : ' [slow]'}`, async () => {
      const expected = Array.from(text.matchAll(/\/\/ → (.*)$/gm)).flatMap(([, lines]) => lines!.split(' → '))
      assert.deepEqual(await run(file), expected)
    })
  }

  it('compile in strict mode [slow]', async () => {
    const compilerOptions = {
      strict: true,
      allowImportingTsExtensions: true,
      module: 'nodenext',
      target: 'es2024',
      lib: ['es2024', 'esnext.disposable', 'esnext.iterator'],
      types: ['node'],
      skipLibCheck: true,
      noEmit: true
    }
    const files = PROGRAMS.map(({ file }) => join(project.path, file))
    assert.deepEqual(await typeErrors(files, { compilerOptions }), [])
  })
})
