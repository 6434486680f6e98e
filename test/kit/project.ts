import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from './folder.ts'

export const ROOT = join(import.meta.dirname, '..', '..')

/**
 * Creates a project in which `phoenix-mesh` resolves to the source of this repository and `npm run phoenix` runs its
 * CLI. All installed packages can be imported.
 */
export async function sourceProject(): Promise<AsyncDisposable & { path: string }> {
  const folder = await temporaryFolder()
  const mesh = join(folder.path, 'node_modules', 'phoenix-mesh')
  await mkdir(mesh, { recursive: true })
  // Exports must be inside the package, but Node.js strips types only outside node_modules. A link satisfies both.
  await symlink(ROOT, join(mesh, 'repository'), 'dir')
  const manifest = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'))
  const exports = JSON.parse(JSON.stringify(manifest.exports), (_, target) =>
    typeof target === 'string' ? target.replace(/^\.\/(?:dist\/)?(.+?)\.(d\.ts|ts|js)$/, './repository/$1.ts') : target
  )
  await writeFile(join(mesh, 'package.json'), JSON.stringify({ name: 'phoenix-mesh', type: 'module', exports }))
  for (const name of await readdir(join(ROOT, 'node_modules'))) {
    if (!name.startsWith('.')) await symlink(join(ROOT, 'node_modules', name), join(mesh, '..', name), 'dir')
  }
  const command = `node ${JSON.stringify(join(ROOT, 'src', 'cli', 'main.ts'))}`
  const own = { private: true, type: 'module', scripts: { phoenix: command } }
  await writeFile(join(folder.path, 'package.json'), JSON.stringify(own))
  return folder
}
