/** Follows docs/getting-started.md in a project that has the package installed. */

import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { freePort } from '../kit/free-port.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { Terminal, type Typed, typed } from '../kit/terminal.ts'

const PAGE = 'docs/getting-started.md'

/** Types every `console` block of the page, and checks its output. Each `phoenix start` gets a terminal of its own. */
export async function followTutorial(project: string, env: NodeJS.ProcessEnv): Promise<void> {
  const blocks = fences(readRepositoryFile(PAGE).replaceAll('4001', String(await freePort())))
  const [starter, program] = blocks.filter(({ language }) => language === 'js')
  const commands = blocks.filter(({ language }) => language === 'console').flatMap(({ text }) => typed(text))
  await writeFile(join(project, 'caller.mjs'), program!.text)

  await using terminals = new AsyncDisposableStack()
  const shell = terminals.use(new Terminal(project, env))
  const nodes = new Map<Terminal, Typed>()
  for (const step of commands) {
    if (!step.command.includes('phoenix start')) {
      await shell.type(step)
      continue
    }
    const terminal = terminals.use(new Terminal(project, env))
    nodes.set(terminal, step)
    terminal.start(step)
    // A node's later lines depend on the following steps.
    const started = step.lines.findIndex((line) => line.startsWith('talk to it'))
    for (const line of step.lines.slice(0, started + 1)) await terminal.prints(line)
  }

  assert.equal(nodes.size, 2)
  for (const [terminal, { lines }] of nodes) for (const line of lines) await terminal.prints(line)
  assert.equal(await readFile(join(project, 'agents.mjs'), 'utf8'), starter!.text)
}
