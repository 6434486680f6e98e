/**
 * All tests, several files side by side: most of them wait, for clocks, disks and other processes.
 *
 *   npm run mocha                                every file
 *   npm run mocha -- integration node/causal     those whose path has one of these in it
 *   npm run mocha -- --jobs 1 --times            one after the other, and how long each took
 *
 * A dot is a file; what fails is told at once. The last line is `N passed, N failed, N skipped`. Where `CI` is set a
 * skipped test fails the run: there, everything that a test needs is installed.
 */
import { globSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { argumentsOf } from '../arguments.ts'
import { bundle } from './bundles.ts'
import { runFiles } from './worker-pool.ts'

/** They start many processes, which would starve each other were there more than a few. */
const CROWDED = /^test\/(bench|cli|integration|package|quickstart|readme)/
/** They take long, and begin first so that they are not left alone at the end. */
const LONG = /^test\/(simulation|bench\/short|cli\/commands|integration\/(transport-choice|partial-views))/

const { values: options, positionals: parts } = argumentsOf(import.meta.url, {
  allowPositionals: true,
  options: {
    jobs: { type: 'string', default: String(availableParallelism() + 2) },
    times: { type: 'boolean', default: false }
  }
})

const files = globSync('test/**/*.spec.ts')
  .filter((file) => parts.length === 0 || parts.some((part) => file.includes(part)))
  .sort((a, b) => Number(LONG.test(b)) - Number(LONG.test(a)) || (a < b ? -1 : 1))
if (files.length === 0) {
  console.error(`No file of tests has ${parts.join(' or ')} in its path.`)
  process.exit(2)
}

process.env['TEST_BUNDLES'] = await bundle()

let [passed, failed] = [0, 0]
const skipped: string[] = []
const crowded = files.filter((file) => CROWDED.test(file))
const others = files.filter((file) => !CROWDED.test(file))
await runFiles(crowded, others, Number(options.jobs), (file, report) => {
  passed += report.passed
  failed += report.failures.length
  skipped.push(...report.skipped.map((title) => `${file}: ${title}`))
  const { took, computed } = report
  if (options.times) console.log(`${took.toFixed(1)} s, computing for ${computed.toFixed(1)} s: ${file}`)
  else if (report.failures.length === 0) process.stdout.write('.')
  for (const text of report.failures) console.log(`\n\n${file}: ${text}\n`)
})

const isForbidden = process.env['CI'] !== undefined
console.log('\n')
for (const title of skipped) console.log(`skipped${isForbidden ? ', which CI forbids' : ''}: ${title}`)
console.log(`${passed} passed, ${failed} failed, ${skipped.length} skipped`)
if (failed > 0 || (isForbidden && skipped.length > 0)) process.exitCode = 1
