/** A worker process that runs the test files that its parent assigns. */
import { AssertionError } from 'node:assert'
import { flushCompileCache } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import { queryObjects } from 'node:v8'
import Mocha from 'mocha'
import settings from '../../.mocharc.json' with { type: 'json' }
import { stopwatch } from './cost.ts'
import { type Assignment, failed, type Report } from './report.ts'

// Child processes of tests must not inherit the worker's V8 options.
process.execArgv = []
for (const file of settings.require) await import(new URL(`../../${file}`, import.meta.url).href)

/** How long the process may stay busy after the last test, in ms. */
const GRACE = 15_000

/** Errors thrown between tests, which mocha does not report. */
const leftovers: string[] = []
let isRunning = false
/** The file since which a socket has been open after every file. */
let leakSuspect: string | undefined

process.on('uncaughtException', (error) => {
  if (!isRunning) leftovers.push(describeFailure('after a test had finished', error))
})
process.on('message', async (assignment: Assignment) => {
  const report = await runFile(assignment).catch((error) => failed(describeFailure('cannot be loaded', error)))
  // Closed sockets stay listed for a moment.
  await sleep(5)
  const hasSockets = process.getActiveResourcesInfo().some((name) => /^(TCP|UDP)/.test(name))
  leakSuspect = hasSockets ? (leakSuspect ?? assignment.file) : undefined
  process.send!({ ...report, failures: [...report.failures, ...leftovers.splice(0)] } satisfies Report)
})
process.on('disconnect', () => {
  setTimeout(() => {
    console.error(`The tests leaked these resources: ${process.getActiveResourcesInfo().join(', ')}`)
    if (leakSuspect !== undefined) console.error(`Sockets have been open since ${leakSuspect}.`)
    for (const timer of referencedTimers()) console.error(timer)
    process.exit(1)
  }, GRACE).unref()
})
process.on('exit', () => {
  if (leftovers.length === 0) return
  console.error(leftovers.join('\n'))
  process.exitCode = 1
})

async function runFile({ file, titles }: Assignment): Promise<Report> {
  const costOfFile = stopwatch()
  const mocha = new Mocha({ timeout: settings.timeout, reporter: Mocha.reporters.Base, forbidOnly: true })
  await load(mocha.grep(new RegExp(titles)).addFile(file))
  // Node.js otherwise writes the cache at exit, so every worker of a first run would compile the same modules.
  flushCompileCache()
  const costOfTest = stopwatch()
  const passed: Report['passed'][number][] = []
  const failures: string[] = []
  const skipped: string[] = []
  const ended = Promise.withResolvers<void>()
  isRunning = true
  const runner = mocha.run(() => ended.resolve())
  runner.on('pass', (test) => passed.push({ title: test.fullTitle(), ...costOfTest() }))
  runner.on('fail', (test, error) => failures.push(describeFailure(test.fullTitle(), error)))
  runner.on('pending', (test) => skipped.push(test.fullTitle()))
  await ended.promise
  isRunning = false
  mocha.dispose()
  return { passed, failures, skipped, ...costOfFile() }
}

/** Mocha's timeout covers tests and hooks, but not a top-level `await`. */
async function load(mocha: Mocha): Promise<void> {
  const timeout = Promise.withResolvers<never>()
  using _timer = setTimeout(() => timeout.reject(new Error(`timed out after ${settings.timeout} ms`)), settings.timeout)
  await Promise.race([mocha.loadFilesAsync(), timeout.promise])
}

/** An assertion's message already contains the compared values. */
function describeFailure(title: string, error: unknown): string {
  const text = `${title}\n${error instanceof AssertionError ? error.stack : inspect(error)}`
  const program = /\bspawn(?:Sync)? ([\w-]+) ENOENT/.exec(text)?.[1]
  if (program === undefined) return text
  return `${text}\nA test can run only the programs that it declares. Use needs('${program}') from test/kit/programs.ts.`
}

/** Describes the timers that keep the process alive, with their delays and callbacks. */
function referencedTimers(): string[] {
  const probe = setTimeout(() => {})
  clearTimeout(probe)
  const timers = queryObjects(probe.constructor, { format: 'summary' })
  return timers.filter((timer) => timer.includes('refed): true') && timer.includes('_destroyed: false'))
}
