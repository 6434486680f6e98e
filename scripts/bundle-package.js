// Bundles src/, protocols/ and most libraries into dist/, because Node.js spends more time resolving and linking two
// thousand modules than running them. It is plain JavaScript, because scripts/prepare.js runs it on the user's version of
// Node.js. docs/development.md explains which libraries stay external.
//
// Each module is in exactly one chunk, so all entry points share its classes and state. Dynamic imports stay lazy. Names
// are kept, and `node --enable-source-maps` shows the original files in stack traces.
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { createRequire, isBuiltin } from 'node:module'
import { dirname, relative, resolve } from 'node:path'
import { transform } from 'esbuild'
import { build } from 'rolldown'
import { bundleDashboard } from './bundle-dashboard.js'
import { NATIVE, writeLoaders } from './bundle-loaders.js'
import { packageFolderOf, recordBundled } from './bundled-packages.js'
import { startupChunkOf } from './startup-chunks.js'

const ENTRIES = ['src/index', 'src/testing/index', 'src/ai/index', 'src/cli/main', 'protocols/distributed-erlang/index']
const { dependencies, peerDependencies } = JSON.parse(readFileSync('package.json', 'utf8'))
/** These are installed for their types or for the application, and have no state or classes to share with it. */
const ALSO_BUNDLED = ['valibot', 'it-pipe']
const EXTERNAL = Object.keys({ ...dependencies, ...peerDependencies }).filter((name) => !ALSO_BUNDLED.includes(name))
/** The ES module build of this library calls `createRequire()` for packages that are not installed. */
const AS_COMMONJS = '@opentelemetry/exporter-trace-otlp-grpc'
/** Stands in for `createRequire()`, whose calls an application's bundler cannot follow. */
const LOADER = resolve('require.cjs')

const pathOf = (id) => relative('.', id).replaceAll('\\', '/')
const required = new Set()
const inputs = new Set()
const dashboard = await bundleDashboard()

/** Puts the dashboard's files into a module. An application's bundler would leave separate files behind. */
const embeddedPage = {
  name: 'embedded-page',
  load(id) {
    if (pathOf(id) !== 'src/dashboard/page.ts') return null
    // In Base64, the page's own code cannot be mistaken for code that the build must rewrite.
    const files = [...dashboard.files].map(([name, bytes]) => [name, Buffer.from(bytes).toString('base64')])
    return `export const pageFiles = async () =>
      new Map(${JSON.stringify(files)}.map(([name, text]) => [name, Buffer.from(text, 'base64')]))`
  }
}

/**
 * gRPC loads its parser only for its debugging and load-reporting services, whose `.proto` files are not bundled. `ws`
 * works without its two native modules.
 */
const OMITTED = ['@grpc/proto-loader', 'bufferutil', 'utf-8-validate']
const withoutOmitted = {
  name: 'without-omitted',
  resolveId: (id) => (OMITTED.includes(id) ? `\0${id}` : null),
  load: (id) =>
    OMITTED.includes(id.slice(1)) ? `throw new Error('phoenix-mesh does not bundle ${id.slice(1)}')` : null
}

/** Sends a dynamic import of native code through the loader. */
const nativeImports = {
  name: 'native-imports',
  transform(code) {
    const result = code.replace(/\bimport\(['"]([^'"]+)['"]\)/g, (call, name) =>
      Object.hasOwn(NATIVE, name) ? `Promise.resolve('${name}').then(__loadNative)` : call
    )
    return result === code ? null : { code: `${result}\nimport __loadNative from ${JSON.stringify(LOADER)}`, map: null }
  }
}

/** Keeps the package's own dependencies external. A library that needs another version, or CommonJS, gets a bundled copy. */
const externals = {
  name: 'externals',
  async resolveId(id, importer, options) {
    if (id === LOADER) return { id, external: 'relative' }
    if (id === AS_COMMONJS) return createRequire(import.meta.url).resolve(id)
    const name = EXTERNAL.find((name) => id === name || id.startsWith(`${name}/`))
    if (name === undefined || options.kind === 'require-call') return null
    const found = await this.resolve(id, importer, options)
    const isNested = found !== null && /node_modules.*node_modules/.test(pathOf(found.id))
    return isNested ? found : { id, external: true }
  },
  generateBundle(_, files) {
    for (const { modules = {}, code = '' } of Object.values(files)) {
      if (/createRequire\(\s*import\./.test(code))
        this.error(`One of these loads a package at run time: ${Object.keys(modules)}`)
      for (const [id, { renderedLength }] of Object.entries(modules)) if (renderedLength > 0) inputs.add(id)
    }
  }
}

/** Leaves no `require` in the chunks. An application's ES module bundle has none, and a CommonJS one has no URL for it. */
const withoutRequire = {
  name: 'without-require',
  transform(code, id) {
    if (!/\brequire\b|createRequire/.test(code) || id.endsWith('.json')) return null
    const isOwn = packageFolderOf(id) === undefined
    let result = code.replace(/(?<![\w.$'"])require\((['"])([\w:/]+)\1\)/g, (call, _, name) =>
      isBuiltin(name) ? `globalThis.process.getBuiltinModule('${name}')` : call
    )
    if (isOwn && code.includes('createRequire(import.meta.url)')) {
      for (const [, name] of code.matchAll(/(?:\brequire|import\.meta\.url\))\(['"]([^'"]+)['"]\)/g)) required.add(name)
      result = result.replaceAll('createRequire(import.meta.url)', '__load')
      result += `\nimport __load from ${JSON.stringify(LOADER)}`
    }
    // Every line stays where it was, so the source map is still valid.
    return { code: result, map: null }
  }
}

/**
 * A process keeps the text of its modules, so white space costs memory. Lines stay short, because Node.js prints the line
 * of an uncaught error. The output is ASCII, because one character outside Latin-1 doubles the size of a string in V8.
 */
const compact = {
  name: 'compact',
  renderChunk: (code) =>
    transform(code, { minifyWhitespace: true, lineLimit: 160, legalComments: 'eof', sourcemap: true })
}

const options = {
  platform: 'node',
  transform: { target: 'node22.15' },
  checks: { eval: false },
  preserveEntrySignatures: 'allow-extension',
  plugins: [externals, embeddedPage, withoutOmitted, nativeImports, withoutRequire, compact]
}
const output = {
  dir: 'dist',
  comments: { legal: true, annotation: false, jsdoc: false },
  minify: false,
  keepNames: true,
  polyfillRequire: false,
  sourcemap: true,
  sourcemapExcludeSources: true
}

await build({
  ...options,
  input: Object.fromEntries(ENTRIES.map((path) => [path, `./${path}.ts`])),
  output: {
    ...output,
    chunkFileNames: chunkPath,
    codeSplitting: { includeDependenciesRecursively: false, groups: [{ name: startupChunkOf, debugName: 'startup' }] },
    minifyInternalExports: false
  }
})
const libraries = [...required].filter((name) => !Object.hasOwn(NATIVE, name)).sort()
writeLoaders(await Promise.all(libraries.map(async (name) => [name, await loaderOf(name)])))

// The package has no sources of libraries, so their maps would only add to its size.
for (const file of readdirSync('dist/libraries')) if (file.endsWith('.map')) rmSync(`dist/libraries/${file}`)

recordBundled([...inputs, ...dashboard.inputs])

/** Returns the source of a function that loads a library synchronously. */
async function loaderOf(name) {
  if (name === 'phoenix-mesh/package.json') return "() => require('../package.json')"
  const file = `libraries/${name.match(/\w+/g).join('-')}.cjs`
  await build({ ...options, input: name, output: { ...output, format: 'cjs', entryFileNames: file } })
  return `() => require('./${file}')`
}

/** Names a chunk after its only module, or after the deepest folder that holds all of its modules. */
function chunkPath({ name, moduleIds }) {
  const paths = moduleIds.filter((id) => id.endsWith('.ts')).map(pathOf)
  if (name.startsWith('startup')) return 'src/[name].js'
  if (paths.length === 0) return 'libraries/[name].js'
  if (paths.length === 1) return paths[0].replace(/\.ts$/, '.js')
  let folder = dirname(paths[0])
  while (folder !== '.' && !paths.every((path) => path.startsWith(`${folder}/`))) folder = dirname(folder)
  return `${folder === '.' ? 'src' : folder}/bundle.js`
}
