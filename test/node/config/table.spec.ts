import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { defaultDecodedBytes } from '../../../src/base/decode-budget.ts'
import { fileLayer } from '../../../src/cli/settings/file.ts'
import { resolveLayers } from '../../../src/cli/settings/layers.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'
import { node as schema } from '../../../src/node/config/schema.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { fences, readRepositoryFile, rows } from '../../kit/markdown.ts'
import { ROOT } from '../../kit/project.ts'

const PEER = '12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN'

describe('the configuration reference', () => {
  const table = rows(readRepositoryFile('docs/configuration.md'), /^`[\w.]+`/)
  const documented = new Map(table.flatMap(([keys, value]) => keyTexts(keys!).map((key) => [key, value!])))

  it('has every key of the schema and no other', () => {
    assert.deepEqual([...documented.keys()].sort(), keysOf(schema, (key) => documented.has(key)).sort())
  })

  for (const [key, cell] of documented) {
    it(`has the default and the unit of ${key}`, () => assert.equal(cell, described(key)))
  }
})

describe('the phoenix.yaml examples of the manual', () => {
  for (const page of globSync('docs/*.md', { cwd: ROOT }).sort()) {
    for (const { line, text } of fences(readRepositoryFile(page))) {
      if (!text.startsWith('# phoenix.yaml')) continue
      it(`are valid: ${page}:${line}`, async () => {
        const filled = text.replace(/\$\{\w+\}/g, 'a-token-of-sufficient-length').replaceAll('12D3KooW…', PEER)
        await using folder = await temporaryFolder()
        const file = join(folder.path, 'phoenix.yaml')
        await writeFile(file, filled)
        const layer = await fileLayer(file)
        assert.doesNotThrow(() => resolveLayers([layer]))
      })
    }
  }
})

function keyTexts(cell: string): string[] {
  return Array.from(cell.matchAll(/`([\w.]+)`/g), ([, key]) => key!)
}

interface Schema {
  entries?: Record<string, object>
  wrapped?: object
}

/** The paths of a schema's leaves. `isWhole` marks subtrees that have their own page. */
function keysOf(schema: object, isWhole: (key: string) => boolean, prefix = ''): string[] {
  const { entries, wrapped } = schema as Schema
  if (isWhole(prefix)) return [prefix]
  if (wrapped !== undefined) return keysOf(wrapped, isWhole, prefix)
  if (entries === undefined) return [prefix]
  const below = (key: string): string => (prefix === '' ? key : `${prefix}.${key}`)
  return Object.entries(entries).flatMap(([key, inner]) => keysOf(inner, isWhole, below(key)))
}

/** Keys below an omitted key also have defaults. */
const DEFAULTS = resolveConfig({
  transports: { http2: {}, erlang: {} },
  observability: { tracing: {} },
  a2a: {},
  mcp: {}
})

/** These keys have defaults only beside the required ones. */
const OAUTH_KEY = /^transports\.http2\.oauth\.(?!issuer|audience)/
const OAUTH_DEFAULTS = resolveConfig({
  transports: { http2: { listen: '127.0.0.1:0', oauth: { issuer: 'https://issuer.example', audience: 'a' } } }
})

/** A key's default as the table has it: `16 MiB`, `5,000 ms`, `true`, or `none`. */
function described(key: string): string {
  const value = key
    .split('.')
    .reduce<unknown>(
      (at, step) => (at as Record<string, unknown> | undefined)?.[step],
      OAUTH_KEY.test(key) ? OAUTH_DEFAULTS : DEFAULTS
    )
  if (value === undefined) return 'none'
  if (key === 'limits.decodedBytes' && value === defaultDecodedBytes()) return 'an eighth of the heap'
  if (typeof value !== 'number') return `\`${JSON.stringify(value).replaceAll('"', "'").replaceAll(',', ', ')}\``
  const unit = unitOf(key)
  if (unit === 'bytes' && value >= 2 ** 20) return `${value / 2 ** 20} MiB`
  return `${value.toLocaleString('en')} ${unit === 'milliseconds' ? 'ms' : unit}`.trimEnd()
}

/** The unit comes from the error for an out-of-range value. */
function unitOf(key: string): string {
  const options = key.split('.').reduceRight<unknown>((inner, step) => ({ [step]: inner }), -1)
  try {
    resolveConfig(options as Parameters<typeof resolveConfig>[0])
  } catch (error) {
    return (error as Error).message.match(/whole number of (\w+)/)?.[1] ?? ''
  }
  throw new Error(`${key} takes -1`)
}
