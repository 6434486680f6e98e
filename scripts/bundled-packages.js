// Records which packages the build has bundled. It is plain JavaScript, like the scripts that use it.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const NAME = 'phoenix-mesh-bundled'
const PREFACE = `These packages are bundled into this folder. For a package that ships no license file, the entry gives
the license that its manifest states. The full text of that license is in other entries of this file.`
const NOTICE_FILE = /^(licen[cs]e|notice|copying)/i

/** @returns {string | undefined} The folder of the installed package that a file belongs to. */
export const packageFolderOf = (path) => /^[^\0]*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(path)?.[0]

/** Returns the manifest and the folder of each package that has one of the files, once per version. */
export function packagesOf(paths) {
  const folders = [...new Set(paths.flatMap((path) => packageFolderOf(path) ?? []))].sort()
  const packages = folders.map((folder) => ({ ...JSON.parse(readFileSync(join(folder, 'package.json'))), folder }))
  return [...new Map(packages.map((each) => [`${each.name}@${each.version}`, each])).values()]
}

/** Joins the license files of the packages. For a package without one, it gives what the manifest states. */
export function licensesOf(packages) {
  const notices = packages.map(({ folder, name, version, license, author, repository }) => {
    const files = readdirSync(folder).filter((file) => NOTICE_FILE.test(file))
    if (files.length === 0 && license === undefined) throw new Error(`${folder} states no license. Do not bundle it.`)
    const text = files.map((file) => readFileSync(join(folder, file), 'utf8')).join('\n')
    return `${name} ${version}\n\n${text || JSON.stringify({ license, author, repository }, null, 2)}`
  })
  return notices.join(`\n${'-'.repeat(80)}\n\n`)
}

/**
 * `npm audit` reports only on packages in a project's tree. The tarball therefore has one bundled dependency, which holds
 * a manifest without code for each bundled package.
 *
 * Yarn ignores bundled dependencies and installs them from the registry. package.json therefore declares this one as an
 * alias of a small real package, whose folder this function replaces.
 */
export function recordBundled(paths) {
  const packages = packagesOf(paths)
  writeFileSync('dist/THIRD-PARTY-LICENSES.txt', `${PREFACE}\n\n${licensesOf(packages)}`)
  const root = join('node_modules', NAME)
  const alias = JSON.parse(readFileSync('package.json')).dependencies[NAME]
  const [, name, version] = /^npm:(.+)@(.+)$/.exec(alias)
  rmSync(root, { recursive: true, force: true })
  const dependencies = {}
  for (const { name, version, license } of packages) {
    const key = name in dependencies ? `${name}-${version}` : name
    dependencies[key] = key === name ? version : `npm:${name}@${version}`
    writeManifest(join(root, 'node_modules', key), { name, version, license })
  }
  writeManifest(root, { name, version, license: 'MIT', dependencies })
}

function writeManifest(folder, manifest) {
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
}
