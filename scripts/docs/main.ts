/**
 * Regenerates docs/api.md from the doc comments and docs/cli.md from the commands' help.
 *
 *   npm run docs
 */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { argumentsOf } from '../arguments.ts'
import { apiPage } from './api-page.ts'
import { cliPage } from './cli-page.ts'
import { ROOT } from './declarations.ts'
import { unexportedTypes } from './public-api.ts'

argumentsOf(import.meta.url, {})
writeFileSync(join(ROOT, 'docs/api.md'), apiPage())
writeFileSync(join(ROOT, 'docs/cli.md'), cliPage())
for (const { name, source } of unexportedTypes()) {
  console.error(`The public API mentions ${name} (${source.path}). Export it from the entry point.`)
  process.exitCode = 1
}
