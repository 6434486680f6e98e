// Deletes the type declarations in dist/ that no entry point reaches, which are two thirds of them. It is plain
// JavaScript, because scripts/prepare.js runs it on the user's version of Node.js.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, sep } from 'node:path'

const ENTRY = /^dist\/(src|src\/testing|protocols\/[^/]+)\/index\.d\.ts$/
const RELATIVE_IMPORT = /(?:from |import[ (])['"](\.[^'"]+)\.[jt]s['"]/g
/** The core package does not install the OpenTelemetry SDK. Its exporter type is then `any` instead of an error. */
const OPTIONAL_TYPE = /^.*['"]@opentelemetry\//gm

const files = readdirSync('dist', { recursive: true }).map((path) => join('dist', path))
const reached = new Set(files.filter((path) => ENTRY.test(path.replaceAll(sep, '/'))))
for (const path of reached) {
  const text = readFileSync(path, 'utf8')
  for (const [, target] of text.matchAll(RELATIVE_IMPORT)) reached.add(join(path, '..', `${target}.d.ts`))
  writeFileSync(path, text.replace(OPTIONAL_TYPE, '// @ts-ignore\n$&'))
}
for (const path of files) if (path.endsWith('.d.ts') && !reached.has(path)) rmSync(path)
