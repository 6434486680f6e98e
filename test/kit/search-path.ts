/** Finds installed programs, and builds a `PATH` that holds only some of them. */

import {
  accessSync,
  closeSync,
  constants,
  mkdtempSync,
  openSync,
  readSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join, resolve } from 'node:path'

/** The `PATH` that this process started with. */
export const FULL_PATH = process.env['PATH'] ?? ''
const FOLDERS = FULL_PATH.split(delimiter).filter((folder) => folder !== '')

/** Besides Node.js, every machine that can run `npm test` has these. */
const ALWAYS_PRESENT = ['npm', 'npx', 'sh']

/**
 * The variables that override the path of a program. `mcp-python` is a Python that has the package `mcp`.
 * `package-python` has the packages in python/environment.txt, and `newest-python` those in environment-newest.txt.
 */
export const PATH_VARIABLES: Readonly<Record<string, string>> = {
  chromium: 'CHROMIUM',
  'mcp-python': 'MCP_PYTHON',
  'newest-python': 'NEWEST_PYTHON',
  'package-python': 'PACKAGE_PYTHON'
}

/** Returns the path of an installed program. */
export function findProgram(name: string): string | undefined {
  const variable = PATH_VARIABLES[name]
  const override = variable === undefined ? undefined : process.env[variable]
  const candidates = override === undefined ? FOLDERS.map((folder) => resolve(folder, name)) : [resolve(override)]
  return candidates.find(isExecutable)
}

/**
 * A temporary folder of links to Node.js, npm, `sh` and the exposed programs. The links change and `path` does not, so
 * `expose` also affects running child processes and copies of `process.env`. The folder is deleted at exit.
 */
export class RestrictedPath {
  /** The value for `PATH`. It keeps the `node_modules/.bin` folders that npm has added. */
  readonly path: string
  readonly #folder = mkdtempSync(join(tmpdir(), 'phoenix-path-'))
  #exposed: ReadonlySet<string> = new Set()

  constructor() {
    const packages = FOLDERS.filter((folder) => folder.endsWith(join('node_modules', '.bin')))
    this.path = [this.#folder, ...packages].join(delimiter)
    process.once('exit', () => rmSync(this.#folder, { recursive: true, force: true }))
    symlinkSync(process.execPath, join(this.#folder, 'node'))
    for (const name of ALWAYS_PRESENT) this.#link(name)
  }

  /** Replaces the set of exposed programs. */
  expose(names: ReadonlySet<string>): void {
    for (const name of this.#exposed) if (!names.has(name)) rmSync(join(this.#folder, name), { force: true })
    for (const name of names) if (!this.#exposed.has(name)) this.#link(name)
    this.#exposed = names
  }

  #link(name: string): void {
    const target = findProgram(name)
    if (target === undefined) return
    const link = join(this.#folder, name)
    if (name !== 'git' && !isShellScript(target)) {
      symlinkSync(target, link)
      return
    }
    // Git, launchers such as `erl` and the shims of version managers run other programs, so they get the full PATH.
    writeFileSync(link, `#!/bin/sh\nPATH=${quoted(FULL_PATH)} exec ${quoted(target)} "$@"\n`, { mode: 0o755 })
  }
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}

function isShellScript(path: string): boolean {
  const head = Buffer.alloc(128)
  const file = openSync(path, 'r')
  readSync(file, head)
  closeSync(file)
  return /^#!.*sh\b/.test(head.toString('latin1'))
}

function quoted(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`
}
