/**
 * Packs `phoenix-mesh-core`: the files of `phoenix-mesh`, with the packages of the optional features as optional peer
 * dependencies. Arguments such as `--pack-destination` go to `npm pack`.
 */

import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, posix } from 'node:path'
import { OPTIONAL_FEATURES } from '../src/system/optional-features.ts'

const ROOT = join(import.meta.dirname, '..')
const NAME = 'phoenix-mesh-core'
const FEATURE_IMPORT = /(loadFeature\([^,]+,\s*import\(\s*)"(\.[^"]+)"/g
/** `loadFeature()` turns this error into advice. */
const NOT_BUNDLED = `throw Object.assign(new Error('A bundle of ${NAME} has no optional features'), { code: 'ERR_MODULE_NOT_FOUND' })\n`

const staging = mkdtempSync(join(tmpdir(), 'phoenix-mesh-core-'))
try {
  const listing = execFileSync('npm', ['pack', '--dry-run', '--json'], {
    cwd: ROOT,
    encoding: 'utf8',
    maxBuffer: Infinity
  })
  const [{ files }] = JSON.parse(listing) as [{ files: { path: string }[] }]
  for (const { path } of files) cpSync(join(ROOT, path), join(staging, path))
  for (const { path } of files) if (/^dist\/.*\.js$/.test(path)) hideFeatures(path)
  writeFileSync(join(staging, 'dist/not-bundled.js'), NOT_BUNDLED)
  rewrite('dist/sbom.cdx.json', (text) => text.replace(/(?<="|npm\/)phoenix-mesh(?=["@])/g, NAME))
  writeFileSync(join(staging, 'package.json'), `${JSON.stringify(coreManifest(), null, 2)}\n`)
  execFileSync('npm', ['pack', '--loglevel=warn', ...process.argv.slice(2), staging], { stdio: 'inherit' })
} finally {
  rmSync(staging, { recursive: true, force: true })
}

function rewrite(path: string, change: (text: string) => string): void {
  writeFileSync(join(staging, path), change(readFileSync(join(staging, path), 'utf8')))
}

/** An application's bundler fails on a package that is not installed. It sets the condition `module`, and Node.js does not. */
function hideFeatures(path: string): void {
  const hidden = (_: string, call: string, chunk: string) =>
    `${call}"#phoenix-mesh/feature/${posix.join(path, '..', chunk)}"`
  rewrite(path, (text) => text.replace(FEATURE_IMPORT, hidden))
}

function coreManifest(): object {
  const { scripts, workspaces, devDependencies, dependencies, ...manifest } = JSON.parse(
    readFileSync(join(ROOT, 'package.json'), 'utf8')
  )
  const optional: string[] = Object.values(OPTIONAL_FEATURES).flat()
  return {
    ...manifest,
    name: NAME,
    imports: { ...manifest.imports, '#phoenix-mesh/feature/*': { module: './dist/not-bundled.js', default: './*' } },
    dependencies: Object.fromEntries(Object.entries(dependencies).filter(([name]) => !optional.includes(name))),
    peerDependencies: {
      ...manifest.peerDependencies,
      ...Object.fromEntries(optional.map((name) => [name, dependencies[name]]))
    },
    peerDependenciesMeta: {
      ...manifest.peerDependenciesMeta,
      ...Object.fromEntries(optional.map((name) => [name, { optional: true }]))
    }
  }
}
