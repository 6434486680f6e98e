/**
 * Measures the mesh against other messaging systems, plain libp2p, hand-written loops and the latest release.
 *
 *   npm run bench -- --peers                   against NATS, gRPC, ZeroMQ and stock libp2p, three runs each
 *   npm run bench -- --agents                  chat, embeddings, token streams and more against the same peers
 *   npm run bench -- --peers --only publish    one row of such a table
 *   npm run bench                              every other case, five runs each
 *   npm run bench -- --only one-way,requests   the cases whose names start with one of these
 *   npm run bench -- --only one-way/tls        one baseline of one case; "one-way/" is that case with all of them
 *   npm run bench -- --only release            the working tree against the latest release, or the commit BENCH_BASE
 *   npm run bench -- --only mesh-1000          1,000 nodes in 20 processes; the mesh-* cases run only when named
 *   npm run bench -- --only link-              slow, lossy and long links against plain TCP and NATS; needs root
 *   npm run bench -- --only python-            one Python worker, against Celery and under streams and waiting jobs
 *   npm run bench -- --only NAME --alone       measures the mesh without its baselines
 *   npm run bench -- --only NAME --profile DIR writes a CPU profile of each process of a two-process, job or Raft case
 *   npm run bench -- --runs 3                  another number of runs
 *   npm run bench -- --quick                   the cases in docs/speed.md, three runs each
 *   npm run bench -- --write-docs              measures those cases, and rewrites the page, its chart and the README
 *   npm run bench -- --write-docs --resume     continues an interrupted run, without repeating a case
 *   npm run bench -- --render                  rewrites the documents from those results without measuring
 *   npm run bench -- --write-tables link       measures and rewrites only the tables whose names start with this
 *   npm run bench -- --minutes 13              starts no case after this time
 *   npm run bench -- --json                    one JSON object per line
 *   npm run bench -- --short                   a smoke test of each kind of case; its figures mean nothing
 *
 * The exit code is 1 if a case failed to run. A missed goal is marked in the output only.
 */
import { enableCompileCache } from 'node:module'
import { constants } from 'node:os'
import { argumentsOf } from '../arguments.ts'
import { agentCases } from './cases/agents.ts'
import { cases, kinds } from './cases/index.ts'
import { peerCases } from './cases/peers.ts'
import { ALONE, type Case, lacksOf } from './cases/types.ts'
import { baselineName, versionOf } from './harness/baseline.ts'
import { Comparison, nameOf, type Pace } from './harness/compare.ts'
import { folderText } from './harness/folder.ts'
import { installPeerClients } from './harness/peer-clients.ts'
import { enableProfiles } from './harness/profile.ts'
import { table } from './harness/table.ts'
import { writeDocuments, writeSeparateTables } from './report/documents.ts'
import { separateTables, tabledCases } from './report/page.ts'
import { newResults, RESULTS_FILE, type Results, savedResults, saveResults } from './report/results.ts'
import { caseOf } from './report/standings.ts'
import { DIVISORS, DOCUMENTED_RUNS } from './report/tables.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    json: { type: 'boolean', default: false },
    short: { type: 'boolean', default: false },
    peers: { type: 'boolean', default: false },
    agents: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    'write-docs': { type: 'boolean', default: false },
    'write-tables': { type: 'string' },
    resume: { type: 'boolean', default: false },
    render: { type: 'boolean', default: false },
    alone: { type: 'boolean', default: false },
    profile: { type: 'string' },
    only: { type: 'string' },
    runs: { type: 'string' },
    minutes: { type: 'string' }
  }
})
const writesDocs = options['write-docs']
const tablePrefix = options['write-tables']
const tableRows = tablePrefix === undefined ? undefined : separateTables(tablePrefix).flatMap(([, rows]) => rows)
const writeFlag = writesDocs ? '--write-docs' : tableRows && '--write-tables'
const followsPage = writeFlag !== undefined || options.quick
const groups = [...(options.peers ? peerCases : []), ...(options.agents ? agentCases : [])]
if (options.runs !== undefined && !/^[1-9]\d*$/.test(options.runs)) usage('--runs must be a positive whole number.')
if (options.minutes !== undefined && !(Number(options.minutes) > 0)) usage('--minutes must be a positive number.')
if (options.resume && !writesDocs) usage('--resume needs --write-docs.')
if (tableRows && (writesDocs || options.render))
  usage('--write-tables cannot be combined with --write-docs or --render.')
if (tableRows?.length === 0) {
  const names = separateTables('').map(([name]) => name)
  usage(`--write-tables takes the start of one of these names, but got "${tablePrefix}": ${names.join(', ')}.`)
}
if (writeFlag && (options.short || groups.length > 0 || options.only !== undefined)) {
  usage(`${writeFlag} measures whole tables, so it cannot be combined with --only, --peers, --agents or --short.`)
}
if (writeFlag && (options.alone || options.profile !== undefined)) {
  usage(`${writeFlag} needs undisturbed comparisons, so it cannot be combined with --alone or --profile.`)
}
if (writeFlag && Number(options.runs ?? DOCUMENTED_RUNS) < DOCUMENTED_RUNS) {
  usage(`${writeFlag} needs at least ${DOCUMENTED_RUNS} runs to show a spread.`)
}
if (options.resume && options.runs !== undefined) usage('--resume keeps the number of runs, so it takes no --runs.')
if (options.profile !== undefined) enableProfiles(options.profile)

// Every measurement starts new processes. A shared compile cache shortens their startup, which is not measured.
const { directory } = enableCompileCache()
if (directory !== undefined) process.env['NODE_COMPILE_CACHE'] ??= directory

// The default action would skip the exit handlers, which delete the network namespaces.
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => process.exit(128 + constants.signals[signal]))

const command = `npm run bench -- ${process.argv.slice(2).join(' ')}`
const results =
  options.resume || options.render ? lastResults() : newResults(command, Number(options.runs ?? DOCUMENTED_RUNS))
const comparison = new Comparison(progress)
if (!options.render) await measure()
if (!options.json) console.log(`${table(results.rows)}\nDisk: ${folderText()}`)
if (tablePrefix !== undefined) writeSeparateTables(tablePrefix, results)
if (writesDocs || options.render) {
  for (const error of writeDocuments(results)) {
    console.error(error, `\nThe results are in ${RESULTS_FILE}. Run "npm run bench -- --render" to try again.`)
    process.exitCode = 1
  }
}

async function measure(): Promise<void> {
  // A case that failed is a result too. Repeating it until it passes would hide that.
  const failed = Object.keys(results.missing).filter((name) => results.missing[name] === 'failed')
  const done = new Set([...results.rows.map((row) => caseOf(row.case)), ...failed])
  for (const it of selectedCases().filter(({ name }) => !done.has(name))) {
    const from = process.uptime()
    await run(options.alone ? alone(it) : it)
    const seconds = process.uptime() - from
    results.seconds += seconds
    report(it, seconds)
    if (writesDocs) saveResults(results)
  }
  progress('')
}

/** Prints a finished case to standard error. Standard output gets one table at the end. */
function report({ name }: Case, seconds: number): void {
  const rows = results.rows.filter((row) => caseOf(row.case) === name)
  progress('')
  console.error(
    `${name} took ${seconds.toFixed(0)} s, and the run ${(results.seconds / 60).toFixed(1)} minutes so far.`
  )
  if (rows.length > 0 && !options.json) console.error(`${table(rows)}\n`)
}

function lastResults(): Results {
  return savedResults() ?? usage(`${RESULTS_FILE} does not exist. Run "npm run bench -- --write-docs" first.`)
}

function selectedCases(): readonly Case[] {
  const available =
    groups.length > 0 ? groups : followsPage ? tabledCases([...peerCases, ...agentCases, ...cases], tableRows) : cases
  const prefixes = options.only?.split(',')
  if (prefixes === undefined) {
    return options.short && groups.length === 0 ? kinds : available.filter(({ optIn }) => !optIn)
  }
  const starts = prefixes.flatMap((prefix) =>
    groups.length > 0 ? [prefix, `peer-${prefix}`, `agent-${prefix}`] : [prefix]
  )
  // A number is matched as a whole, so that "mesh-100" does not select "mesh-1000".
  const isSelected = (id: string): boolean =>
    starts.some((start) => id.startsWith(start) && !/^\d\d/.test(id.slice(start.length - 1)))
  const selected = available
    .map((it) => ({ ...it, against: it.against.filter((against) => isSelected(`${it.name}/${nameOf(against)}`)) }))
    .filter(({ against }) => against.length > 0)
  if (selected.length > 0) return selected
  return usage(`No case starts with ${options.only}. The cases are: ${available.map(({ name }) => name).join(', ')}`)
}

/** Keeps only the absolute targets. A case without any gets a row without a baseline. */
function alone(it: Case): Case {
  const limits = it.against.filter((against) => 'limit' in against)
  return { ...it, lacks: undefined, against: limits.length > 0 ? limits : [ALONE] }
}

function paceOf({ name, sideBySide, runs = sideBySide ? 3 : 5 }: Case): Pace {
  if (options.short) return { runs: 1, divisor: 100, maxSize: 4, baselines: 1, used: true }
  const full: Pace = { runs, divisor: 1, maxSize: Infinity, baselines: Infinity, used: false }
  if (followsPage) return { ...full, runs: results.runs, divisor: DIVISORS[name] ?? 1 }
  return { ...full, runs: Number(options.runs ?? full.runs) }
}

/** A case that fails does not cost the results of the others. */
async function run(it: Case): Promise<void> {
  const isLate = process.uptime() > Number(options.minutes ?? Infinity) * 60
  if (it.lacks !== undefined || isLate) {
    return skip(it.name, it.lacks === undefined ? 'out of time' : `needs ${it.lacks}`)
  }
  for (const baseline of it.against) {
    const lacks = lacksOf(baseline)
    if (lacks !== undefined) skip(`${it.name}/${nameOf(baseline)}`, `needs ${lacks}`)
  }
  const against = it.against.filter((baseline) => lacksOf(baseline) === undefined)
  if (against.length === 0) return
  try {
    if (it.sideBySide && !options.alone) installPeerClients()
    for (const row of await comparison.compare({ ...it, against }, paceOf(it))) {
      results.rows.push(row)
      if (row.case.endsWith('/release')) results.versions ??= `${versionOf()} : ${baselineName()}`
      if (options.json) console.log(JSON.stringify(row))
    }
    delete results.missing[it.name]
  } catch (error) {
    console.error(`${it.name} failed:`, error)
    results.missing[it.name] = 'failed'
    process.exitCode = 1
  }
}

function skip(id: string, reason: string): void {
  console.error(`Skipped ${id}: ${reason}.`)
  results.missing[id] = `skipped: ${reason}`
}

function progress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${text}`)
}

function usage(text: string): never {
  console.error(text)
  process.exit(2)
}
