/** Bundles the entry points that tests start as child processes, because module loading dominates their run time. */

import { globSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { ROOT } from '../../test/kit/project.ts'

const FOLDER = join(ROOT, 'node_modules', '.cache', 'bundles')

const ENTRIES = globSync(
  [
    'src/{index,testing/index,cli/main}.ts',
    'scripts/quickstart/{main,host}.ts',
    'test/kit/host.ts',
    '{test,scripts}/**/{many-nodes,*script,*scripts}.ts'
  ],
  { cwd: ROOT, exclude: ['**/node_modules'] }
)

/** Native modules, packages that load their own files, and CommonJS packages that are imported lazily by name. */
const EXTERNAL = ['@chainsafe/libp2p-quic', 'msgpackr', 'pino', 'undici', 'yaml', 'phoenix-mesh']

const RELATIVE_MODULE_URL = /new URL\('(\.[^']+\.ts)', import\.meta\.url\)/g

/**
 * Bundled modules keep their original URL, so relative paths still resolve. The URL of another entry point is replaced
 * with that of its bundle, so a bundle's child processes start from bundles too.
 */
const keepModuleUrls: Plugin = {
  name: 'keep-module-urls',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\/(src|protocols|test|scripts)\/.*\.ts$/ }, async ({ path }) => {
      const url = pathToFileURL(path)
      const text = (await readFile(path, 'utf8')).replaceAll(RELATIVE_MODULE_URL, (original, target) => {
        const entry = relative(ROOT, fileURLToPath(new URL(target, url)))
        if (!ENTRIES.includes(entry)) return original
        return `new URL(${JSON.stringify(pathToFileURL(join(FOLDER, entry.replace(/\.ts$/, '.js'))))})`
      })
      return { loader: 'ts', contents: text.replaceAll('import.meta.url', JSON.stringify(url)) }
    })
}

/** Returns a folder in which each bundle has its entry's repository path. */
export async function bundle(): Promise<string> {
  // Remove stale bundles, which would otherwise still be used.
  await rm(FOLDER, { recursive: true, force: true })
  await build({
    absWorkingDir: ROOT,
    entryPoints: ENTRIES,
    outdir: FOLDER,
    outbase: ROOT,
    bundle: true,
    splitting: true,
    minifyWhitespace: true,
    lineLimit: 160,
    legalComments: 'none',
    format: 'esm',
    platform: 'node',
    target: 'node24',
    external: EXTERNAL,
    plugins: [keepModuleUrls],
    logLevel: 'warning',
    banner: { js: "import { createRequire as _ } from 'node:module'; const require = _(import.meta.url);" }
  })
  // Without this, Node.js parses each file an extra time to detect its format.
  await writeFile(join(FOLDER, 'package.json'), JSON.stringify({ type: 'module' }))
  return FOLDER
}
