/**
 * Runs the test files in parallel.
 *
 *   npm run mocha                                every file
 *   npm run mocha -- integration causality       files whose path contains one of these words
 *   npm run mocha -- --jobs 1 --times            one file at a time, with durations
 *   npm run mocha -- --hide-programs             the tests that declare a program, as if none were installed
 *
 * Prints a dot per file and failures as they occur. It ends with a `failed:` line for each failure, and then
 * `N passed, N failed, N skipped`. If `CI` is set, a skipped test fails the run, because CI installs everything that the
 * tests need. With `--hide-programs`, skips are expected and only counted.
 */
import { globSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { MISSING_PROGRAM } from '../../test/kit/programs.ts'
import { PATH_VARIABLES, RestrictedPath } from '../../test/kit/search-path.ts'
import { argumentsOf } from '../arguments.ts'
import { bundle } from './bundles.ts'
import { costTable, spent } from './cost.ts'
import { headlineOf, type Report } from './report.ts'
import { runFiles } from './worker-pool.ts'

/** These start many processes, so only a few run at once. */
const MULTI_PROCESS = /^test\/(bench|cli|integration|package|quickstart|readme)/
/** Slow files start first, so that they do not run alone at the end. */
const LONG = /^test\/(simulation|bench\/short|cli\/commands|integration\/(transport-choice|partial-views))/

const { values: options, positionals: parts } = argumentsOf(import.meta.url, {
  allowPositionals: true,
  options: {
    jobs: { type: 'string', default: String(availableParallelism() + 2) },
    times: { type: 'boolean', default: false },
    'hide-programs': { type: 'boolean', default: false }
  }
})

const hidesPrograms = options['hide-programs']
const files = globSync('test/**/*.spec.ts')
  .filter((file) => parts.length === 0 || parts.some((part) => file.includes(part)))
  .filter((file) => !hidesPrograms || readFileSync(file, 'utf8').includes('/programs.ts'))
  .sort((a, b) => Number(LONG.test(b)) - Number(LONG.test(a)) || (a < b ? -1 : 1))
if (files.length === 0) {
  console.error(`No test file has ${parts.join(' or ')} in its path.`)
  process.exit(2)
}

process.env['TEST_BUNDLES'] = await bundle()
if (hidesPrograms) {
  process.env['PATH'] = new RestrictedPath().path
  for (const variable of Object.values(PATH_VARIABLES)) delete process.env[variable]
}

let passed = 0
const failed: string[] = []
const skipped: string[] = []
const reports = new Map<string, Report>()
const all = files.map((file) => ({ file, titles: hidesPrograms ? MISSING_PROGRAM.source : '' }))
const multiProcess = all.filter(({ file }) => MULTI_PROCESS.test(file))
const others = all.filter(({ file }) => !MULTI_PROCESS.test(file))
await runFiles(multiProcess, others, Number(options.jobs), (file, report) => {
  passed += report.passed.length
  reports.set(file, report)
  failed.push(...report.failures.map((text) => `${file}: ${headlineOf(text)}`))
  skipped.push(...report.skipped.map((title) => `${file}: ${title}`))
  if (report.failures.length === 0) process.stdout.write('.')
  for (const text of report.failures) console.log(`\n\n${file}: ${text}\n`)
})

const isForbidden = process.env['CI'] !== undefined && !hidesPrograms
console.log('\n')
if (options.times) console.log(costTable(reports))
const { wall, cpu } = spent()
console.log(`The tests took ${wall.toFixed(0)} s, and ${cpu.toFixed(0)} s of CPU time.`)
if (!hidesPrograms)
  for (const title of skipped) console.log(`skipped${isForbidden ? ', which CI forbids' : ''}: ${title}`)
for (const headline of failed) console.log(`failed: ${headline}`)
console.log(`${passed} passed, ${failed.length} failed, ${skipped.length} skipped`)
if (failed.length > 0 || (isForbidden && skipped.length > 0)) process.exitCode = 1
