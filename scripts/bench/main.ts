/**
 * Measures the mesh against baselines: plain libp2p, hand-written loops, brokers and the latest release.
 *
 *   npm run bench                              every case, five runs each
 *   npm run bench -- --only one-way,requests   the cases whose names start with one of these
 *   npm run bench -- --only release            the working tree against the latest release
 *   npm run bench -- --peers                   against NATS, gRPC, ZeroMQ and stock libp2p, three runs each
 *   npm run bench -- --peers --only publish    one row of that table
 *   npm run bench -- --runs 3                  another number of runs
 *   npm run bench -- --quick                   the cases in docs/speed.md, most of them once
 *   npm run bench -- --write-docs              measures the cases in docs/speed.md and rewrites its tables
 *   npm run bench -- --json                    one JSON object per line
 *   npm run bench -- --short                   a smoke test of each kind of case; its figures mean nothing
 *
 * The exit code is 1 if a case failed to run. A missed goal is marked in the output only.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { enableCompileCache } from 'node:module'
import { argumentsOf } from '../arguments.ts'
import { cases, kinds } from './cases/index.ts'
import { peerCases } from './cases/peers.ts'
import type { Case } from './cases/types.ts'
import { Comparison, type Pace, type Row } from './harness/compare.ts'
import { folderText } from './harness/folder.ts'
import { installPeerClients } from './harness/peer-clients.ts'
import { table } from './harness/table.ts'
import { PAGE, renderPage, tabledCases } from './report/page.ts'
import { QUICK } from './report/tables.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    json: { type: 'boolean', default: false },
    short: { type: 'boolean', default: false },
    peers: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    'write-docs': { type: 'boolean', default: false },
    only: { type: 'string' },
    runs: { type: 'string' }
  }
})
if (options.runs !== undefined && !/^[1-9]\d*$/.test(options.runs)) usage('--runs must be a positive whole number.')
if (options['write-docs'] && (options.short || options.peers || options.only !== undefined)) {
  usage('--write-docs takes all tables from one run, so it cannot be combined with --only, --peers or --short.')
}

// Every measurement starts new processes. A shared compile cache shortens their startup, which is not measured.
const { directory } = enableCompileCache()
if (directory !== undefined) process.env['NODE_COMPILE_CACHE'] ??= directory

const rows: Row[] = []
const missing = new Map<string, string>()
const comparison = new Comparison(progress)
for (const it of selectedCases()) await run(it)
progress('')
if (!options.json) console.log(`${table(rows)}\nDisk: ${folderText()}`)
if (options['write-docs']) {
  const command = `npm run bench -- ${process.argv.slice(2).join(' ')}`
  writeFileSync(PAGE, renderPage(readFileSync(PAGE, 'utf8'), { command, seconds: process.uptime(), rows, missing }))
}

function selectedCases(): readonly Case[] {
  const available = options.peers ? peerCases : options.quick || options['write-docs'] ? tabledCases(cases) : cases
  const prefixes = options.only?.split(',')
  if (prefixes === undefined) return options.short && !options.peers ? kinds : available
  const selected = available.filter(({ name }) =>
    prefixes.some((prefix) => name.startsWith(prefix) || name.startsWith(`peer-${prefix}`))
  )
  if (selected.length > 0) return selected
  return usage(`No case starts with ${options.only}. The cases are: ${available.map(({ name }) => name).join(', ')}`)
}

function paceOf({ name }: Case): Pace {
  if (options.short) return { runs: 1, divisor: 100, maxSize: 4, baselines: 1, used: true }
  const full: Pace = { runs: options.peers ? 3 : 5, divisor: 1, maxSize: Infinity, baselines: Infinity, used: false }
  const pace = options.quick ? { ...full, runs: 1, ...QUICK[name] } : full
  return { ...pace, runs: Number(options.runs ?? pace.runs) }
}

/** A case that fails does not cost the results of the others. */
async function run(it: Case): Promise<void> {
  if (it.lacks !== undefined) {
    console.error(`Skipped ${it.name}: this machine has no ${it.lacks}.`)
    missing.set(it.name, `skipped: needs ${it.lacks}`)
    return
  }
  try {
    if (peerCases.includes(it)) installPeerClients()
    for (const row of await comparison.compare(it, paceOf(it))) {
      rows.push(row)
      if (options.json) console.log(JSON.stringify(row))
    }
  } catch (error) {
    console.error(`${it.name} failed:`, error)
    missing.set(it.name, 'failed')
    process.exitCode = 1
  }
}

function progress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${text}`)
}

function usage(text: string): never {
  console.error(text)
  process.exit(2)
}
