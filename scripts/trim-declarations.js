// Deletes the type declarations in dist/ that no entry point reaches, which are two thirds of them, and adapts the
// others to older projects. It is plain JavaScript, because scripts/prepare.js runs it on the user's version of Node.js.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative, sep } from 'node:path'

const ENTRY = /^dist\/(src|src\/testing|src\/ai|protocols\/distributed-erlang)\/index\.d\.ts$/
const RELATIVE_IMPORT = /(?:from |import[ (])['"](\.[^'"]+)\.[jt]s['"]/g
/** The core package does not install the OpenTelemetry SDK. Its exporter type is then `any` instead of an error. */
const OPTIONAL_TYPE = /^.*['"]@opentelemetry\//gm
/** The `lib` of a project that targets ES2023 or earlier lacks this type. */
const RESOLVERS = `interface PromiseWithResolvers<T> {
  promise: Promise<T>
  resolve: (value: T | PromiseLike<T>) => void
  reject: (reason?: any) => void
}
`
/** libp2p's types use these names from the DOM. Empty interfaces merge with the real ones in a project that has them. */
const WEB_TYPES = ['AddEventListenerOptions', 'CustomEventInit<T = any>', 'EventInit', 'JsonWebKey']
const WEB_TYPES_FILE = 'dist/web-types.d.ts'
/** Node.js can `require()` the package, but TypeScript with `module: node16` refuses to unless the types are CommonJS. */
const FOR_REQUIRE = "// @ts-ignore\nexport * from './index.js'\n"

const files = readdirSync('dist', { recursive: true }).map((path) => join('dist', path))
const entries = files.filter((path) => ENTRY.test(path.replaceAll(sep, '/')))
const reached = new Set(entries)
for (const path of reached) {
  const text = readFileSync(path, 'utf8')
  for (const [, target] of text.matchAll(RELATIVE_IMPORT)) reached.add(join(path, '..', `${target}.d.ts`))
  const missing = text.includes('PromiseWithResolvers<') ? RESOLVERS : ''
  writeFileSync(path, text.replace(OPTIONAL_TYPE, '// @ts-ignore\n$&') + missing)
}
for (const path of files) if (path.endsWith('.d.ts') && !reached.has(path)) rmSync(path)

writeFileSync(WEB_TYPES_FILE, WEB_TYPES.map((name) => `interface ${name} {}\n`).join(''))
for (const path of entries) {
  const reference = relative(join(path, '..'), WEB_TYPES_FILE).replaceAll(sep, '/')
  writeFileSync(path, `/// <reference path="${reference}" />\n${readFileSync(path, 'utf8')}`)
  writeFileSync(path.replace(/ts$/, 'cts'), FOR_REQUIRE)
}
