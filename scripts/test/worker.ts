/** A worker process that runs the test files that its parent assigns. */
import { AssertionError } from 'node:assert'
import { setTimeout as sleep } from 'node:timers/promises'
import { inspect } from 'node:util'
import { queryObjects } from 'node:v8'
import Mocha from 'mocha'
import settings from '../../.mocharc.json' with { type: 'json' }
import { MISSING_PROGRAM } from '../../test/kit/programs.ts'
import { failed, type Report } from './report.ts'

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
process.on('message', async (file: string) => {
  const report = await runFile(file).catch((error) => failed(describeFailure('cannot be loaded', error)))
  // Closed sockets stay listed for a moment.
  await sleep(5)
  const hasSockets = process.getActiveResourcesInfo().some((name) => /^(TCP|UDP)/.test(name))
  leakSuspect = hasSockets ? (leakSuspect ?? file) : undefined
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

async function runFile(file: string): Promise<Report> {
  const [began, used] = [performance.now(), process.cpuUsage()]
  const mocha = new Mocha({ timeout: settings.timeout, reporter: Mocha.reporters.Base })
  if (process.env['TEST_ONLY_MISSING_PROGRAMS'] !== undefined) mocha.grep(MISSING_PROGRAM)
  await mocha.addFile(file).loadFilesAsync()
  const failures: string[] = []
  const skipped: string[] = []
  const ended = Promise.withResolvers<void>()
  isRunning = true
  const runner = mocha.run(() => ended.resolve())
  runner.on('fail', (test, error) => failures.push(describeFailure(test.fullTitle(), error)))
  runner.on('pending', (test) => skipped.push(test.fullTitle()))
  await ended.promise
  isRunning = false
  mocha.dispose()
  const { user, system } = process.cpuUsage(used)
  const [took, computed] = [(performance.now() - began) / 1e3, (user + system) / 1e6]
  return { passed: runner.stats!.passes, failures, skipped, took, computed }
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
