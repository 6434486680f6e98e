/** A loader that lets the processes of one campaign share instrumented modules, because instrumenting takes seconds. */
import { hash } from 'node:crypto'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import type { InitializeHook, LoadHook } from 'node:module'
import { join } from 'node:path'

let folder: string

export const initialize: InitializeHook<string> = (path) => {
  folder = path
}

export const load: LoadHook = async (url, context, next) => {
  if (!url.endsWith('.ts')) return await next(url, context)
  const file = join(folder, hash('sha256', url))
  if (existsSync(file)) return { format: 'module', source: readFileSync(file), shortCircuit: true }
  const loaded = await next(url, context)
  writeFileSync(`${file}.part`, String(loaded.source))
  renameSync(`${file}.part`, file)
  return loaded
}
