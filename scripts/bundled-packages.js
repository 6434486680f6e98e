// Records which packages the build has bundled. It is plain JavaScript, like the scripts that use it.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

const NAME = 'phoenix-mesh-bundled'
const PREFACE = `These packages are bundled into this folder. For a package that ships no license file, the entry gives
the license that its manifest states. The full text of that license is in other entries of this file.`
const NOTICE_FILE = /^(licen[cs]e|notice|copying)/i
/** The published files of these packages contain the code of others, which the bundler therefore does not report. */
const EMBEDDED = { tldts: ['tldts-core'] }

const idOf = ({ name, version }) => `${name}@${version}`

/** @returns {string | undefined} The folder of the installed package that a file belongs to. */
export const packageFolderOf = (path) => /^[^\0]*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(path)?.[0]

/** Returns the manifest and the folder of each package that has one of the files, once per version. */
export function packagesOf(paths) {
  const folders = [...new Set(paths.flatMap((path) => packageFolderOf(path) ?? []))].sort()
  const packages = folders.map((folder) => ({ ...JSON.parse(readFileSync(join(folder, 'package.json'))), folder }))
  return [...new Map(packages.map((each) => [idOf(each), each])).values()]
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

/** Writes the licenses, the SBOM and the manifests of the packages that have one of the files. */
export function recordBundled(paths) {
  const packages = withDependencies(packagesOf(paths))
  const own = JSON.parse(readFileSync('package.json'))
  writeFileSync('dist/THIRD-PARTY-LICENSES.txt', `${PREFACE}\n\n${licensesOf(packages)}`)
  writeJson('dist/sbom.cdx.json', sbomOf(own, packages))
  writeManifests(own, packages)
}

/** Returns the installed package that `name` resolves to from a folder. */
function resolveFrom(folder, name) {
  const manifest = join(folder, 'node_modules', name, 'package.json')
  if (existsSync(manifest)) return packagesOf([manifest])[0]
  return dirname(folder) === folder ? undefined : resolveFrom(dirname(folder), name)
}

/** Adds the embedded packages, and gives each package `uses`: those of its dependencies that are bundled too. */
function withDependencies(found) {
  const embedded = found.flatMap(({ name, folder }) => (EMBEDDED[name] ?? []).map((each) => resolveFrom(folder, each)))
  const byId = new Map([...found, ...embedded].map((each) => [idOf(each), each]))
  for (const each of byId.values()) {
    const installed = Object.keys(each.dependencies ?? {}).flatMap((name) => resolveFrom(each.folder, name) ?? [])
    each.uses = installed.flatMap((dependency) => byId.get(idOf(dependency)) ?? [])
  }
  return [...byId.values()]
}

/** Returns a CycloneDX document. It has no time or serial number, so that the build is reproducible. */
function sbomOf(own, packages) {
  const purlOf = ({ name, version }) => `pkg:npm/${name.replace('@', '%40')}@${encodeURIComponent(version)}`
  const componentOf = (each) => ({
    type: 'library',
    'bom-ref': purlOf(each),
    name: each.name,
    version: each.version,
    purl: purlOf(each),
    ...(typeof each.license === 'string' && { licenses: [{ expression: each.license }] })
  })
  const edgesOf = (each) => ({ ref: purlOf(each), dependsOn: each.uses.map(purlOf) })
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: componentOf(own) },
    components: packages.map(componentOf),
    dependencies: [{ ...own, uses: packages }, ...packages].map(edgesOf)
  }
}

/**
 * `npm audit` and `npm sbom` report only on packages in a project's tree. The tarball therefore has one bundled
 * dependency, which holds a manifest without code for each bundled package. A second version of a package is nested
 * under the packages that use it, because `npm sbom` takes a package's name from its folder.
 *
 * Yarn ignores bundled dependencies and installs them from the registry. package.json therefore declares this one as an
 * alias of a small real package, whose folder this function replaces. npm checks only the version of an alias.
 */
function writeManifests(own, packages) {
  const root = join('node_modules', NAME)
  rmSync(root, { recursive: true, force: true })
  const isUsed = (each) => packages.some(({ uses }) => uses.includes(each))
  // The last version of a name wins, so one that no package would nest goes last.
  const top = new Map(packages.toSorted((a, b) => isUsed(b) - isUsed(a)).map((each) => [each.name, each]))
  const unplaced = new Set(packages)
  function place(folder, each, above) {
    unplaced.delete(each)
    const { name, version, license, description, uses } = each
    const dependencies = Object.fromEntries(uses.map((used) => [used.name, used.version]))
    mkdirSync(folder, { recursive: true })
    writeJson(join(folder, 'package.json'), { name, version, description, license, dependencies })
    const nested = uses.filter((used) => above.get(used.name) !== used)
    const visible = new Map([...above, ...nested.map((used) => [used.name, used])])
    for (const used of nested) place(join(folder, 'node_modules', used.name), used, visible)
  }
  const version = own.dependencies[NAME].split('@').at(-1)
  const description = 'Lists the libraries that are bundled into phoenix-mesh. It has no code.'
  place(root, { name: NAME, version, description, license: own.license, uses: [...top.values()] }, new Map())
  if (unplaced.size > 0) throw new Error(`No bundled package depends on ${[...unplaced].map(idOf)}. Use one version.`)
}

function writeJson(file, value) {
  writeFileSync(file, `${JSON.stringify(value, null, 2)}\n`)
}
