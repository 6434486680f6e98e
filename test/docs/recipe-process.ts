/** Runs the modules of docs/recipes.md in real processes. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { until } from '../kit/until.ts'

const IMPORT_BUNDLES = new URL('../kit/import-bundles.ts', import.meta.url).href

/** The code blocks under a heading. */
export function recipeBlocks(heading: string): string[] {
  const blocks = fences(readRepositoryFile('docs/recipes.md')).filter(({ section }) => section === heading)
  assert.notEqual(blocks.length, 0, `docs/recipes.md has no code under "${heading}".`)
  return blocks.map(({ text }) => text)
}

/** Starts Node.js in a `sourceProject()`. Disposal kills its process group, which includes the child of `--watch`. */
export function startNode(cwd: string, args: readonly string[]) {
  const child = spawn(process.execPath, ['--import', IMPORT_BUNDLES, ...args], { cwd, detached: true })
  const closed = once(child, 'close')
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => (output += text))
  return {
    stdin: child.stdin,
    closed,
    get output() {
      return output
    },
    prints: (text: string) =>
      until(text, () => output.includes(text)).catch((error) => assert.fail(`${error.message}; there was:\n${output}`)),
    async [Symbol.asyncDispose]() {
      if ((child.exitCode ?? child.signalCode) === null) process.kill(-child.pid!, 'SIGKILL')
      await closed
    }
  }
}
