/** Resolves a module to its faster-loading bundle, if one exists. */

import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { ROOT } from './project.ts'

/** Set by `npm run mocha`. See `scripts/test/bundles.ts`. */
const folder = process.env['TEST_BUNDLES']

export function bundled(module: URL): URL {
  if (folder === undefined) return module
  const twin = join(folder, relative(ROOT, fileURLToPath(module)).replace(/\.ts$/, '.js'))
  return existsSync(twin) ? pathToFileURL(twin) : module
}
