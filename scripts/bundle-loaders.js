// Writes the modules through which the chunks load libraries at run time. It is plain JavaScript, like the build.
//
// An application's bundler fails on a native binary, so it must not see one. A file tracer, as for Next.js's standalone
// output, must see it. `imports` in package.json therefore gives bundlers, which set the condition `module`, a file that
// loads the real one only at run time.
import { writeFileSync } from 'node:fs'

const NATIVE_IMPORT = '#phoenix-mesh/native'

/** The source of a function that loads each package with native code. */
export const NATIVE = {
  '@chainsafe/libp2p-quic': "() => import('@chainsafe/libp2p-quic')",
  'sodium-native': `() => {
    // A file tracer finds the binary only through this path.
    require('node:fs').existsSync(
      require('node:path').join(__dirname, \`../../sodium-native/prebuilds/\${process.platform}-\${process.arch}/sodium-native.node\`)
    )
    return require('sodium-native')
  }`
}

/** @param {[string, string][]} libraries The name of each bundled library, and the source of a function that loads it. */
export function writeLoaders(libraries) {
  const native = Object.keys(NATIVE).map((name) => [name, `() => require('${NATIVE_IMPORT}').load('${name}')`])
  writeFileSync('dist/require.cjs', tableOf([...libraries, ...native], 'module.exports'))
  writeFileSync('dist/native.cjs', tableOf(Object.entries(NATIVE), 'exports.load'))
  // Next.js keeps the URL of the installed file. In other bundles this throws, and the node uses JavaScript instead.
  writeFileSync(
    'dist/native-from-bundle.js',
    `const { createRequire } = globalThis.process.getBuiltinModule('node:module')
export const load = (name) => Reflect.apply(createRequire, null, [import.meta.url])('${NATIVE_IMPORT}').load(name)
`
  )
}

function tableOf(loaders, target) {
  const entries = loaders.map(([name, loader]) => `  '${name}': ${loader}`)
  return `const loaders = {\n${entries.join(',\n')}\n}\n${target} = (name) => loaders[name]()\n`
}
