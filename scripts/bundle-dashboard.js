// Bundles the dashboard's page, and writes it to dist/ if run as a program. It is plain JavaScript, because
// scripts/prepare.js runs it on the user's version of Node.js.
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'esbuild'

const SCRIPT = fileURLToPath(import.meta.url)
const ROOT = join(SCRIPT, '..', '..')
const FOLDER = 'src/dashboard/web'

/** @returns {Promise<Map<string, Uint8Array>>} The contents of the page's files, by name. */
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
  return files.set('licenses.txt', Buffer.from(await licensesOf(Object.keys(metafile.inputs))))
}

/** Collects the license of each package that contributed a file. */
async function licensesOf(inputs) {
  const folders = new Set(inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []))
  const notices = [...folders].sort().map(async (folder) => {
    const { name, version } = JSON.parse(await readFile(join(ROOT, folder, 'package.json'), 'utf8'))
    return `${name} ${version}\n\n${await readFile(join(ROOT, folder, 'LICENSE'), 'utf8')}`
  })
  return (await Promise.all(notices)).join(`\n${'-'.repeat(80)}\n\n`)
}

if (process.argv[1] === SCRIPT) {
  const folder = join(ROOT, 'dist', FOLDER)
  await mkdir(folder, { recursive: true })
  for (const [name, contents] of await bundleDashboard()) await writeFile(join(folder, name), contents)
}
