/** Follows the two tutorials in a project that has the package installed. */

import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { freePort } from '../kit/free-port.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { Terminal, type Typed, typed } from '../kit/terminal.ts'
import { until } from '../kit/until.ts'

export interface Project {
  folder: string
  env: NodeJS.ProcessEnv
}

/** A shell's exit status for a process that SIGKILL ended. */
const KILLED = 137
const TIMEOUT_MS = 60_000
const { version } = JSON.parse(readRepositoryFile('package.json'))
const INSTALL = `npm init -y\nnpm install ./phoenix-mesh-${version}.tgz\n`

/** Starts in an empty project, so the page must create every file that it uses. */
export async function followFirstMesh({ folder, env }: Project): Promise<void> {
  assert.deepEqual(await readdir(folder), ['package.json'])
  assert.equal(fences(readRepositoryFile('docs/first-mesh.md'))[0]!.text, INSTALL)

  await using terminals = new AsyncDisposableStack()
  const shell = terminals.use(new Terminal(folder, env))
  const nodes = new Map<Terminal, Typed>()
  for await (const step of commandsOf('docs/first-mesh.md', folder)) {
    if (!step.command.includes('phoenix start')) {
      await shell.type(step)
      continue
    }
    const terminal = terminals.use(new Terminal(folder, env))
    nodes.set(terminal, step)
    // A node's later lines depend on the following steps.
    const started = step.lines.findIndex((line) => line.startsWith('talk to it'))
    await leaveRunning(terminal, { ...step, lines: step.lines.slice(0, started + 1) })
  }

  assert.equal(nodes.size, 2)
  for (const [terminal, { lines }] of nodes) {
    for (const line of lines) await terminal.prints(line)
    assert.doesNotMatch(terminal.screen, /founders seen|more than one control plane/)
  }
}

/** Needs the files of `phoenix init`. */
export async function followFirstJob({ folder, env }: Project): Promise<void> {
  await using terminals = new AsyncDisposableStack()
  const open = () => terminals.use(new Terminal(folder, env))
  const [shell, voter, first, second, dashboard] = [open(), open(), open(), open(), open()]
  for await (const step of commandsOf('docs/getting-started.md', folder)) {
    const { command } = step
    if (command.includes('--name voter')) await leaveRunning(voter, step)
    else if (command.includes('--name worker-1'))
      await first.type({ ...step, command: `${command}; test $? = ${KILLED}` })
    else if (command.includes('--name worker-2')) await leaveRunning(second, step)
    else if (command.includes('jobs show')) await repeatUntilPrinted(shell, step)
    else if (command.includes('phoenix dashboard')) {
      await leaveRunning(dashboard, step)
      await checkDashboard(dashboard, 'scheduled')
    } else await shell.type(step)
  }
  await checkDashboard(dashboard, 'succeeded')

  await second.prints('publishing text #…')
  const paidCalls = ({ screen }: Terminal) => screen.match(/^paid call: .*/gm) ?? []
  assert.equal(paidCalls(first).length, 2)
  assert.deepEqual(paidCalls(second), paidCalls(first).slice(1))
  assert.deepEqual(paidCalls(voter), [])
}

/**
 * Yields the commands of a page's `console` blocks, and handles the blocks between them as a reader does. A `diff` edits
 * `agents.mjs`. A `js` block is saved if the line before it names a file, and must otherwise quote `agents.mjs`.
 */
async function* commandsOf(page: string, folder: string): AsyncGenerator<Typed> {
  const markdown = readRepositoryFile(page)
    .replaceAll(/text #\w{4}/g, 'text #…')
    .replaceAll('4001', String(await freePort()))
  const agents = join(folder, 'agents.mjs')
  for (const { language, text, line } of fences(markdown)) {
    const file = /Save \w+ as `(.+)`:$/.exec(markdown.split('\n')[line - 3]!)?.[1]
    if (language === 'console') yield* typed(text)
    else if (language === 'diff') await applyDiff(agents, text)
    else if (file !== undefined) await writeFile(join(folder, file), text)
    // The suite has already installed the tarball.
    else if (language === 'sh') assert.equal(text, INSTALL)
    else assert.ok((await readFile(agents, 'utf8')).includes(text), `${page}:${line} differs from agents.mjs`)
  }
}

async function applyDiff(path: string, diff: string): Promise<void> {
  const without = (lines: RegExp) => diff.replace(lines, '').replace(/^./gm, '')
  const parts = (await readFile(path, 'utf8')).split(without(/^\+.*\n/gm))
  assert.equal(parts.length, 2, `This diff must apply in one place:\n${diff}`)
  await writeFile(path, parts.join(without(/^-.*\n/gm)))
}

async function leaveRunning(terminal: Terminal, step: Typed): Promise<void> {
  terminal.start(step)
  for (const line of step.lines) await terminal.prints(line)
}

/** For a command that reads a record, which the test may type before the voter has written it. */
async function repeatUntilPrinted(shell: Terminal, { command, lines }: Typed): Promise<void> {
  const matches = async () => {
    const from = shell.screen.length
    await shell.type({ command, lines: [] })
    return lines.every((line) => shell.hasPrinted(line, from))
  }
  await until(`the output of ${command}`, matches, TIMEOUT_MS).catch((error) =>
    assert.fail(`${error}\n${shell.screen}`)
  )
}

/** Fetches the printed link, and the record that the job's page shows. */
async function checkDashboard({ screen }: Terminal, state: string): Promise<void> {
  const url = new URL(/^http:\S+/m.exec(screen)![0])
  assert.match(await (await fetch(url)).text(), /src="app\.js"/)
  const headers = { authorization: `Bearer ${url.searchParams.get('token')}`, 'content-type': 'application/json' }
  const request = { method: 'POST', headers, body: JSON.stringify({ agent: 'reporter', id: 'report-1' }) }
  const read = async (call: string) => JSON.parse(await (await fetch(new URL(`api/${call}`, url), request)).text())
  await until(`a ${state} job`, async () => (await read('job')).state === state, TIMEOUT_MS)
  assert.partialDeepStrictEqual((await read('job')).history, [{ attempt: 1, outcome: 'crashed' }])
  assert.partialDeepStrictEqual((await read('jobTimeline')).steps, [
    { name: 'outline', attempt: 1 },
    { name: 'draft', attempt: 2 }
  ])
}
