/**
 * Packs `phoenix-mesh-core`: the files of `phoenix-mesh`, with the packages of the optional features as optional peer
 * dependencies. Arguments such as `--pack-destination` go to `npm pack`.
 */

import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { OPTIONAL_FEATURES } from '../src/system/optional-features.ts'

const ROOT = join(import.meta.dirname, '..')
const OPTIONAL_IMPORT = /loadFeature\([^,]+,\s*import\(|import\((?=\s*"@opentelemetry)/g

const staging = mkdtempSync(join(tmpdir(), 'phoenix-mesh-core-'))
try {
  const listing = execFileSync('npm', ['pack', '--dry-run', '--json'], {
    cwd: ROOT,
    encoding: 'utf8',
    maxBuffer: Infinity
  })
  const [{ files }] = JSON.parse(listing) as [{ files: { path: string }[] }]
  for (const { path } of files) cpSync(join(ROOT, path), join(staging, path))
  for (const { path } of files) if (/^dist\/.*\.js$/.test(path)) hideOptionalImports(join(staging, path))
  writeFileSync(join(staging, 'package.json'), `${JSON.stringify(coreManifest(), null, 2)}\n`)
  execFileSync('npm', ['pack', '--loglevel=warn', ...process.argv.slice(2), staging], { stdio: 'inherit' })
} finally {
  rmSync(staging, { recursive: true, force: true })
}

/** An application's bundler fails on a package that is not installed, but does not follow a computed path. */
function hideOptionalImports(file: string): void {
  writeFileSync(file, readFileSync(file, 'utf8').replace(OPTIONAL_IMPORT, '$&[].join()+'))
}

function coreManifest(): object {
  const { scripts, workspaces, devDependencies, dependencies, ...manifest } = JSON.parse(
    readFileSync(join(ROOT, 'package.json'), 'utf8')
  )
  const optional: string[] = Object.values(OPTIONAL_FEATURES).flat()
  return {
    ...manifest,
    name: 'phoenix-mesh-core',
    dependencies: Object.fromEntries(Object.entries(dependencies).filter(([name]) => !optional.includes(name))),
    peerDependencies: Object.fromEntries(optional.map((name) => [name, dependencies[name]])),
    peerDependenciesMeta: Object.fromEntries(optional.map((name) => [name, { optional: true }]))
  }
}
