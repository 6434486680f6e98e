#!/usr/bin/env node
// Entry point of the `phoenix` executable: checks the Node.js version, handles signals and sets the exit code.
import module from 'node:module'
import { versionProblem } from '../system/node-version.ts'

const FORCED_EXIT_MS = 100

const problem = versionProblem()
if (problem !== undefined) {
  process.stderr.write(`ERR_UNSUPPORTED: ${problem}\n`)
  process.exit(1)
}
// Module loading dominates short commands, and about a third of it is compilation.
module.enableCompileCache()
// Imported after the version check, because older Node.js versions cannot parse it.
const { run } = await import('./run.ts')

const interruption = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM'] as const) {
  process.on(signal, () => {
    // A second signal exits at once.
    if (interruption.signal.aborted) process.exit(1)
    interruption.abort()
  })
}
// The reader of a pipe may exit first: `phoenix subscribe … | head -1`.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE') throw error
  process.exit(0)
})

// A node's timers are unreferenced, so this keeps the process alive while a command waits.
const awake = setInterval(() => {}, 2 ** 30)
const { env, stdin, stdout, stderr } = process
const code = await run(process.argv.slice(2), { env, stdin, stdout, stderr, signal: interruption.signal })
clearInterval(awake)
process.exitCode = code
// `process.exit()` can deadlock with V8's background compilers, so it only ends a process that an agents module's open
// handles keep alive. The output is flushed first.
stdout.write('', () => stderr.write('', () => setTimeout(() => process.exit(code), FORCED_EXIT_MS).unref()))
