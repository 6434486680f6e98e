/** Bundles the entry points that tests start as child processes, because module loading dominates their run time. */

import { createHash } from 'node:crypto'
import { existsSync, globSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, readFile, rename, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build, type OutputFile, type Plugin } from 'esbuild'
import { ROOT } from '../../test/kit/project.ts'

const CACHE = join(ROOT, 'node_modules', '.cache', 'test-bundles')
/** A folder that no run has started with for this long is deleted. */
const KEEP_MS = 2 * 3_600_000

const ENTRIES = [
  'src/{index,testing/index,cli/main}.ts',
  'scripts/quickstart/{main,host}.ts',
  'scripts/bench/ours/{*/voter,jobs/waiting-worker,jobs/streaming-worker}.ts',
  'test/kit/{host,floods/stream-burst}.ts',
  'test/gateways/mcp/**/{fixture-server,fixture-tasks,fixture-legacy,stateful-server,conformance-deadlines}.ts',
  '{test,scripts}/**/{many-nodes,*script,*scripts}.ts'
]

/** Native modules, packages that load their own files, and CommonJS packages that are imported lazily by name. */
const EXTERNAL = ['@chainsafe/libp2p-quic', 'msgpackr', 'pino', 'undici', 'yaml', 'phoenix-mesh']

const RELATIVE_MODULE_URL = /new URL\('\.[^']+\.ts', import\.meta\.url\)/g
const IMPORT_BUNDLED = `import { bundled as _bundled } from ${JSON.stringify(join(ROOT, 'test/kit/bundled.ts'))}`

/**
 * Bundled modules keep their original URL, so relative paths still resolve. The URL of another entry point leads to its
 * bundle, so a bundle's child processes start from bundles too.
 */
const keepModuleUrls: Plugin = {
  name: 'keep-module-urls',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\/(src|protocols|test|scripts)\/.*\.ts$/ }, async ({ path }) => {
      const source = await readFile(path, 'utf8')
      const redirected = source.replaceAll(RELATIVE_MODULE_URL, '_bundled($&)')
      const text = redirected === source ? source : `${redirected}\n${IMPORT_BUNDLED}`
      const contents = text
        .replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path)))
        .replaceAll('import.meta.dirname', JSON.stringify(dirname(path)))
      return { loader: 'ts', contents }
    })
}

/**
 * Returns a folder in which each bundle has its entry's repository path. The folder is named after its contents, so
 * concurrent runs do not disturb each other, and the compile cache stays valid while the source is unchanged.
 */
export async function bundle(entries: string[] = ENTRIES, plugins: Plugin[] = []): Promise<string> {
  const { outputFiles } = await build({
    absWorkingDir: ROOT,
    entryPoints: globSync(entries, { cwd: ROOT, exclude: ['**/node_modules'] }).sort(),
    outdir: CACHE,
    outbase: ROOT,
    write: false,
    bundle: true,
    splitting: true,
    minifyWhitespace: true,
    lineLimit: 160,
    legalComments: 'none',
    format: 'esm',
    platform: 'node',
    target: 'node24',
    external: EXTERNAL,
    plugins: [...plugins, keepModuleUrls],
    logLevel: 'warning',
    banner: { js: "import { createRequire as _ } from 'node:module'; const require = _(import.meta.url);" }
  })
  const listing = outputFiles.map(({ path, hash }) => `${path} ${hash}`).join('\n')
  const folder = join(CACHE, createHash('sha256').update(listing).digest('hex').slice(0, 16))
  if (!existsSync(folder)) await publish(outputFiles, folder)
  await utimes(folder, new Date(), new Date())
  await deleteUnused()
  return folder
}

async function publish(files: readonly OutputFile[], folder: string): Promise<void> {
  await mkdir(CACHE, { recursive: true })
  const staging = await mkdtemp(`${folder}-`)
  for (const { path, contents } of files) {
    const target = join(staging, relative(CACHE, path))
    await mkdir(dirname(target), { recursive: true })
    await writeFile(target, contents)
  }
  // Without this, Node.js parses each file an extra time to detect its format.
  await writeFile(join(staging, 'package.json'), JSON.stringify({ type: 'module' }))
  await rename(staging, folder).catch((error) => {
    // Another run may have finished first.
    if (!existsSync(folder)) throw error
  })
}

async function deleteUnused(): Promise<void> {
  for (const name of await readdir(CACHE)) {
    const found = await stat(join(CACHE, name)).catch(() => undefined)
    if (found !== undefined && Date.now() - found.mtimeMs > KEEP_MS) {
      await rm(join(CACHE, name), { recursive: true, force: true })
    }
  }
}
