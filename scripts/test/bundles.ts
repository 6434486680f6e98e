/** Bundles the entry points that tests start as child processes, because module loading dominates their run time. */

import { globSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { ROOT } from '../../test/kit/project.ts'

const FOLDER = join(ROOT, 'node_modules', '.cache', 'bundles')

const ENTRIES = ['src/{index,cli/main}.ts', 'test/kit/host.ts', '{test,scripts}/**/{many-nodes,*script,*scripts}.ts']

/** Native modules, packages that load their own files, and CommonJS packages that are imported lazily by name. */
const EXTERNAL = ['@chainsafe/libp2p-quic', 'msgpackr', 'pino', 'undici', 'yaml', 'phoenix-mesh']

/** Bundled modules keep their original URL, so relative paths still resolve. */
const keepModuleUrls: Plugin = {
  name: 'keep-module-urls',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\/(src|protocols|test|scripts)\/.*\.ts$/ }, async ({ path }) => {
      const text = await readFile(path, 'utf8')
      const url = JSON.stringify(pathToFileURL(path).href)
      return { loader: 'ts', contents: text.replaceAll('import.meta.url', url) }
    })
}

/** Returns a folder in which each bundle has its entry's repository path. */
export async function bundle(): Promise<string> {
  // Remove stale bundles, which would otherwise still be used.
  await rm(FOLDER, { recursive: true, force: true })
  await build({
    absWorkingDir: ROOT,
    entryPoints: globSync(ENTRIES, { cwd: ROOT }),
    outdir: FOLDER,
    outbase: ROOT,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    target: 'node24',
    external: EXTERNAL,
    plugins: [keepModuleUrls],
    logLevel: 'warning',
    banner: { js: "import { createRequire as _ } from 'node:module'; const require = _(import.meta.url);" }
  })
  return FOLDER
}
