import { globSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { build, type Plugin } from 'esbuild'
import { ROOT } from '../../test/kit/project.ts'

const FOLDER = join(ROOT, 'node_modules', '.cache', 'bundles')

/** What the tests start as processes of their own, again and again. */
const ENTRIES = ['src/cli/main.ts', 'test/kit/host.ts', '{test,scripts}/**/{many-nodes,*script,*scripts}.ts']

/** Natives, and those that look for their own files. */
const APART = ['@chainsafe/libp2p-quic', 'msgpackr', 'pino', 'phoenix-mesh']

/** A module in a bundle is where it was: what it finds from there is still found. */
const whereabouts: Plugin = {
  name: 'whereabouts',
  setup: ({ onLoad }) =>
    onLoad({ filter: /\/(src|protocols|test|scripts)\/.*\.ts$/ }, async ({ path }) => {
      const text = await readFile(path, 'utf8')
      const url = JSON.stringify(pathToFileURL(path).href)
      return { loader: 'ts', contents: text.replaceAll('import.meta.url', url) }
    })
}

/**
 * Most of what a host's process does in a test is to load 1,800 modules; in a few files they take a third of the time. Returns the
 * folder in which each entry stands where it stands in the repository.
 */
export async function bundle(): Promise<string> {
  // What was an entry once would be taken for what it was then.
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
    external: APART,
    plugins: [whereabouts],
    logLevel: 'warning',
    banner: { js: "import { createRequire as _ } from 'node:module'; const require = _(import.meta.url);" }
  })
  return FOLDER
}
