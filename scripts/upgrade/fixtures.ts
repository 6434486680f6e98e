/** Reads and writes the recorded fixtures of the upgrade tests. */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { pathToFileURL } from 'node:url'
import { gunzipSync, gzipSync } from 'node:zlib'
import type * as phoenix from '../../src/index.ts'
import { ROOT } from '../../test/kit/project.ts'
import { COMMITS } from '../release.ts'

/** File contents in base64, by relative path. */
export type Files = Record<string, string>

export interface Fixture {
  /** Wall-clock ms. Keys, certificates, jobs and publications expire, so tests set the clock back to this time. */
  recordedAt: number
  /** What the killed process left on disk. */
  files: Files
}

/** The files in `scenarios/`, each with the first release that can run it. */
export const SCENARIOS = {
  node: '0.2.0',
  log: '0.2.0',
  voter: '0.2.0',
  'plain-voter': '0.3.0',
  'job-table': '0.2.0',
  ai: '0.4.0',
  python: '0.4.0',
  tickets: '0.5.0'
} as const
export type Scenario = keyof typeof SCENARIOS

export function isSince(version: string, first: string): boolean {
  return version.localeCompare(first, 'en', { numeric: true }) >= 0
}

/** The releases that must have a fixture of the scenario. */
export function versionsOf(scenario: Scenario): string[] {
  return Object.keys(COMMITS).filter((version) => isSince(version, SCENARIOS[scenario]))
}

const pathOf = (scenario: Scenario, version: string): string =>
  join(ROOT, 'test/upgrade/fixtures', `${scenario}-${version}.json.gz`)

export function hasFixture(scenario: Scenario, version: string): boolean {
  return existsSync(pathOf(scenario, version))
}

/** Fixtures are compressed JSON, so formatters and search-and-replace leave them alone. Read one with `zcat`. */
export function writeFixture(scenario: Scenario, version: string, fixture: Fixture): string {
  writeFileSync(pathOf(scenario, version), gzipSync(JSON.stringify(fixture, null, 1), { level: 9 }))
  return pathOf(scenario, version)
}

export function readFixture<T extends Fixture>(scenario: Scenario, version: string): T {
  return JSON.parse(gunzipSync(readFileSync(pathOf(scenario, version))).toString())
}

/** Leaves out the store's reserve, which is large and holds no data. */
export function readFiles(folder: string): Files {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true })
  const paths = entries
    .filter((entry) => entry.isFile() && entry.name !== 'reserve')
    .map(({ parentPath, name }) => join(parentPath, name))
  return Object.fromEntries(paths.map((path) => [relative(folder, path), readFileSync(path, 'base64')]))
}

export function writeFiles(folder: string, files: Files): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true, mode: 0o700 })
    writeFileSync(join(folder, name), content, { encoding: 'base64', mode: 0o600 })
  }
}

/** Imports a module from a copy of the project, by default its main entry point. */
export function importFrom<T = typeof phoenix>(root: string, path = 'src/index.ts'): Promise<T> {
  return import(pathToFileURL(join(root, path)).href)
}
