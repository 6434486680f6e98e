// Bundles the dashboard's page. It is plain JavaScript, because scripts/prepare.js runs it on the user's version of
// Node.js.
import { readFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'
import { licensesOf, packagesOf } from './bundled-packages.js'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const FOLDER = 'src/dashboard/web'

/** @returns The contents of the page's files by name, and the paths of their sources. */
export async function bundleDashboard() {
  const { outputFiles, metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: [
      { in: `${FOLDER}/main.tsx`, out: 'app' },
      { in: `${FOLDER}/styles/index.css`, out: 'app' }
    ],
    outdir: 'dist',
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2023',
    banner: { js: '/* Third-party licenses: licenses.txt */' },
    metafile: true,
    write: false,
    logLevel: 'silent'
  })
  const files = new Map(outputFiles.map(({ path, contents }) => [basename(path), contents]))
  for (const name of ['index.html', 'icon.svg']) files.set(name, await readFile(join(ROOT, FOLDER, name)))
  const inputs = Object.keys(metafile.inputs).map((path) => join(ROOT, path))
  return { files: files.set('licenses.txt', Buffer.from(licensesOf(packagesOf(inputs)))), inputs }
}
