/** Reads and writes the recorded fixtures of the upgrade tests. */

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { gunzipSync, gzipSync } from 'node:zlib'
import type * as phoenix from '../../src/index.ts'

/** File contents in base64, by relative path. */
export type Files = Record<string, string>

const pathOf = (name: string): string =>
  fileURLToPath(new URL(`../../test/upgrade/fixtures/${name}.json.gz`, import.meta.url))

/** Fixtures are compressed JSON, so formatters and search-and-replace leave them alone. Read one with `zcat`. */
export function writeFixture(name: string, content: object): string {
  writeFileSync(pathOf(name), gzipSync(JSON.stringify(content, null, 1)))
  return pathOf(name)
}

export function readFixture<T>(name: string): T {
  return JSON.parse(gunzipSync(readFileSync(pathOf(name))).toString())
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
