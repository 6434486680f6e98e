// Bundles src/ and protocols/ into dist/, because Node.js spends more time resolving and linking a thousand modules
// than running them. It is plain JavaScript, because scripts/prepare.js runs it on the user's version of Node.js.
//
// Each module is in exactly one chunk, so all entry points share its classes and state. Dependencies stay external, and
// dynamic imports stay lazy. Names are kept, and `node --enable-source-maps` shows the original files in stack traces.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, isAbsolute, relative } from 'node:path'
import { build } from 'rolldown'

const PROTOCOLS = readdirSync('protocols').map((name) => `protocols/${name}/index`)
const ENTRIES = ['src/index', 'src/testing/index', 'src/cli/main', ...PROTOCOLS].filter((it) => existsSync(`${it}.ts`))
/** Helpers that the compiler inserts for newer syntax. They are not a dependency of the package. */
const HELPERS = '@oxc-project/runtime/'
/** Every node loads these. Without a common chunk, their many entry points would split them into dozens. */
const COMMON_PROTOCOLS = /^protocols\/(?!distributed-erlang\/|http2\/|errors\.ts)/

const pathOf = (id) => relative('.', id).replaceAll('\\', '/')

await build({
  input: Object.fromEntries(ENTRIES.map((path) => [path, `./${path}.ts`])),
  platform: 'node',
  external: (id) => !id.startsWith('.') && !isAbsolute(id) && !id.includes(HELPERS),
  transform: { target: 'node22.15' },
  output: {
    dir: 'dist',
    chunkFileNames: chunkPath,
    codeSplitting: { groups: [{ name: 'protocols', test: (id) => COMMON_PROTOCOLS.test(pathOf(id)) }] },
    comments: false,
    // One character outside Latin-1 makes V8 store the whole file with two bytes per character.
    minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
    keepNames: true,
    minifyInternalExports: false,
    sourcemap: true,
    sourcemapExcludeSources: true
  }
})

/** Names a chunk after its only module, or after the deepest folder that holds all of its modules. */
function chunkPath({ moduleIds }) {
  const paths = moduleIds.filter((id) => id.endsWith('.ts')).map(pathOf)
  // A module that locates files relative to itself must stay in its folder.
  const anchor =
    paths.length === 1
      ? paths[0]
      : paths.find((path) => /new URL\(.*import\.meta\.url/.test(readFileSync(path, 'utf8')))
  if (anchor !== undefined) return anchor.replace(/\.ts$/, '.js')
  let folder = dirname(paths[0] ?? '')
  while (folder !== '.' && !paths.every((path) => path.startsWith(`${folder}/`))) folder = dirname(folder)
  return `${folder === '.' ? 'src' : folder}/bundle.js`
}
