/**
 * Runs the test files in parallel. Unit tests are in the fast tier, and the tests of files that start nodes or processes
 * are in the slow tier. `[fast]` or `[slow]` in the title of a test or suite overrides that.
 *
 *   npm run mocha                                the fast tier
 *   npm run mocha -- --tier slow                 the slow tier; `all` runs both
 *   npm run mocha -- --tier medium               every test that is not marked `[slow]`
 *   npm run mocha -- pubsub gossip               both tiers of these features, which are named like the folders of src/
 *   npm run mocha -- pubsub --tier fast          one tier of a feature
 *   npm run mocha -- integration/nat             both tiers of the files whose path contains any other word
 *   npm run mocha -- pubsub --times              adds a table of CPU time per file and test
 *   npm run mocha -- --jobs 1                    one worker process; by default there are more than cores, up to 8
 *   npm run mocha -- --hide-programs             the tests that declare a program, as if none were installed
 *
 * Prints a dot per file and failures as they occur. It ends with a `failed:` line for each failure, and then
 * `N passed, N failed, N skipped`. If `CI` is set, a skipped test fails the run, because CI installs everything that the
 * tests need. With `--hide-programs`, skips are expected and only counted.
 */
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { findProgram, PATH_VARIABLES, RestrictedPath } from '../../test/kit/search-path.ts'
import { argumentsOf } from '../arguments.ts'
import { LATEST_RELEASE, releaseRoot } from '../release.ts'
import { bundle } from './bundles.ts'
import { costTable, spent } from './cost.ts'
import { FEATURES } from './features.ts'
import { headlineOf, type Report } from './report.ts'
import { select } from './selection.ts'
import { TIERS, type Tier } from './tiers.ts'
import { runFiles } from './worker-pool.ts'

/** Each worker takes up to 1 GB. */
const MAX_DEFAULT_JOBS = 8

const { values: options, positionals: words } = argumentsOf(import.meta.url, {
  allowPositionals: true,
  options: {
    tier: { type: 'string' },
    jobs: { type: 'string' },
    times: { type: 'boolean', default: false },
    'hide-programs': { type: 'boolean', default: false }
  }
})

const hidesPrograms = options['hide-programs']
const tier = (options.tier ?? (words.length > 0 || hidesPrograms ? 'all' : 'fast')) as Tier
if (!TIERS.includes(tier)) usage(`--tier must be one of ${TIERS.join(', ')}, but is "${tier}".`)
// Extra workers fill the time in which tests wait, but each loads the source again. Fast tests seldom wait.
const jobs = options.jobs ?? String(Math.min(availableParallelism() + (tier === 'fast' ? 1 : 2), MAX_DEFAULT_JOBS))
if (!/^[1-9]\d*$/.test(jobs)) usage(`--jobs must be a positive whole number, but is "${jobs}".`)
for (const word of words.filter((word) => select({ words: [word], tier: 'all' }).length === 0)) {
  usage(`"${word}" is not a feature or part of a test's path. The features are: ${Object.keys(FEATURES).join(', ')}.`)
}
const assignments = select({ words, tier, onlyMissingPrograms: hidesPrograms })

console.log(`Running ${tier === 'all' ? 'both tiers' : `the ${tier} tier`} of ${assignments.length} test file(s).`)

process.env['TEST_BUNDLES'] = await bundle()
if (hidesPrograms) {
  process.env['PATH'] = new RestrictedPath().path
  for (const variable of Object.values(PATH_VARIABLES)) delete process.env[variable]
}
if (tier === 'fast' || tier === 'medium') {
  // These make a test that needs the registry fail on every machine, and not only on one that is offline.
  process.env['npm_config_offline'] = 'true'
  process.env['TEST_OFFLINE'] = 'true'
} else if (!hidesPrograms) {
  installRelease()
}

const reports = new Map<string, Report>()
let passed = 0
const failed: string[] = []
const skipped: string[] = []
await runFiles(assignments, Number(jobs), (file, report) => {
  // A second report blames a worker's last file for a leak, and has no times.
  if (!reports.has(file)) reports.set(file, report)
  passed += report.passed.length
  failed.push(...report.failures.map((text) => `${file}: ${headlineOf(text)}`))
  skipped.push(...report.skipped.map((title) => `${file}: ${title}`))
  if (report.failures.length === 0) process.stdout.write('.')
  for (const text of report.failures) console.log(`\n\n${file}: ${text}\n`)
})

const isForbidden = process.env['CI'] !== undefined && !hidesPrograms
console.log('\n')
if (options.times) console.log(costTable(reports))
if (!hidesPrograms)
  for (const title of skipped) console.log(`skipped${isForbidden ? ', which CI forbids' : ''}: ${title}`)
const { wall, cpu } = spent()
console.log(`The run took ${wall.toFixed(0)} s, and ${cpu.toFixed(0)} s of CPU time.`)
const bothTiers = words.length === 0 ? 'npm run test:full' : `npm run mocha -- ${words.join(' ')}`
if (tier === 'fast') console.log(`This was the fast tier. \`${bothTiers}\` also runs the slow tests.`)
for (const headline of failed) console.log(`failed: ${headline}`)
console.log(`${passed} passed, ${failed.length} failed, ${skipped.length} skipped`)
if (passed + failed.length + skipped.length === 0) usage(`The selected files have no test in the tier "${tier}".`)
if (failed.length > 0 || (isForbidden && skipped.length > 0)) process.exitCode = 1

/** An installation blocks its process for as long as the registry takes, which must not count towards a test's timeout. */
function installRelease(): void {
  if (findProgram('git') === undefined || findProgram('tar') === undefined) return
  if (!assignments.some(({ file }) => readFileSync(file, 'utf8').includes('releaseRoot('))) return
  try {
    releaseRoot(LATEST_RELEASE)
  } catch (error) {
    console.error(`The tests that run the latest release will fail: ${(error as Error).message}`)
  }
}

function usage(text: string): never {
  console.error(text)
  process.exit(2)
}
