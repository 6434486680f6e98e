/** The results of a run for the documentation. They are saved after each case, so a later failure loses nothing. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { availableParallelism, cpus, machine, totalmem, type } from 'node:os'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { versionOf } from '../harness/baseline.ts'
import type { Row } from '../harness/compare.ts'

export const RESULTS_FILE = fileURLToPath(new URL('../../../.data/bench-results.json', import.meta.url))

export interface Results {
  readonly command: string
  /** How often every case is measured. */
  readonly runs: number
  readonly hardware: string
  readonly software: string
  /** The two versions in the comparisons with a release, such as "0.4.0 : 0.3.0". Set once one is measured. */
  versions?: string
  seconds: number
  readonly rows: Row[]
  /** Why rows are missing, by the name of a case or by `case/baseline`. */
  readonly missing: Record<string, string>
}

export function newResults(command: string, runs: number): Results {
  const memory = `${Math.round(totalmem() / 2 ** 30)} GiB of memory`
  const hardware = `${cpus()[0]?.model ?? 'Unknown processor'}, ${availableParallelism()} cores, ${memory}`
  const software = `phoenix-mesh ${versionOf()}, ${type()} ${machine()}, Node.js ${process.versions.node}`
  return { command, runs, hardware, software, seconds: 0, rows: [], missing: {} }
}

export function saveResults(results: Results): void {
  mkdirSync(dirname(RESULTS_FILE), { recursive: true })
  writeFileSync(`${RESULTS_FILE}.new`, JSON.stringify(results, null, 1))
  renameSync(`${RESULTS_FILE}.new`, RESULTS_FILE)
}

export function savedResults(): Results | undefined {
  if (!existsSync(RESULTS_FILE)) return undefined
  // A row without a baseline has NaN, which JSON stores as null.
  return JSON.parse(readFileSync(RESULTS_FILE, 'utf8'), (_, value) => value ?? Number.NaN)
}
