/** Type-checks Python blocks with mypy, against the source of the Python package. */

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { packagePython } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { aligned, type Block, fileNameOf, pageName, SCOPES } from './blocks.ts'

const OPTIONS = [
  '--strict',
  // The modules of examples/python have no annotations. mypy still checks the names of their methods and arguments.
  '--untyped-calls-exclude=hosting',
  '--follow-imports=silent',
  '--no-error-summary',
  `--cache-dir=${join(ROOT, 'node_modules', '.cache', 'mypy')}`
]
const MYPYPATH = [join(ROOT, 'python'), join(ROOT, 'examples', 'python')].join(delimiter)

/** Checks all blocks in one run of mypy. An error in a block starts with `page:line:`. */
export async function pythonErrors(blocks: readonly Block[]): Promise<string[]> {
  await using folder = await temporaryFolder()
  const origins = new Map<string, string>()
  for (const block of blocks) {
    const module = `page_${pageName(block.page).replace(/\W/g, '_')}`
    const scope = join(SCOPES, `${pageName(block.page)}.pyi`)
    const hasScope = existsSync(scope)
    if (hasScope) {
      await copyFile(scope, join(folder.path, `${module}.pyi`))
      origins.set(`${module}.pyi`, scope)
    }
    // A named block keeps its name, so that other blocks can import it.
    const name = fileNameOf(block)
    const file = name === undefined || origins.has(name) ? `${module}_${block.line}.py` : name
    await writeFile(join(folder.path, file), sourceOf(block, hasScope ? `from ${module} import *` : ''))
    origins.set(file, block.page)
  }
  const output = await mypy([...origins.keys()], folder.path)
  const lines = output.split('\n').filter((line) => line !== '' && !line.includes(': note: '))
  const errors = lines.map((line) => line.replace(/^[^:]+/, (file) => origins.get(file) ?? file))
  return errors
}

function sourceOf(block: Block, imports: string): string {
  if (fileNameOf(block) !== undefined) return aligned(block, '', block.text)
  // In a function, a fragment can await, return, and shadow the names of its scope.
  const body = `${block.text}return None`.replace(/^/gm, '    ')
  return aligned(block, 'async def fragment() -> object:', `${body}\n${imports}\n`)
}

function mypy(files: string[], cwd: string): Promise<string> {
  const env = { ...process.env, MYPYPATH }
  return new Promise((resolve, reject) =>
    execFile(packagePython(), ['-m', 'mypy', ...OPTIONS, ...files], { cwd, env }, (error, stdout) =>
      error !== null && !stdout.includes(': error: ') ? reject(error) : resolve(stdout)
    )
  )
}
