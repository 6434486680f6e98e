import assert from 'node:assert/strict'
import { existsSync, globSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { type ErrorCode, MeshError } from '../../protocols/errors.ts'
import { PARAMETERS } from '../../protocols/http2/query.ts'
import { STATUS } from '../../protocols/http2/status.ts'
import { apiPage } from '../../scripts/docs/api-page.ts'
import { cliPage } from '../../scripts/docs/cli-page.ts'
import { eventFields, unexportedTypes } from '../../scripts/docs/public-api.ts'
import type { Cli } from '../../src/cli/cli.ts'
import { createProgram } from '../../src/cli/program.ts'
import { openApiDocument } from '../../src/gateways/http2/openapi/openapi.ts'
import type { NodeEvent } from '../../src/index.ts'
import { levelOf } from '../../src/node/log-entries.ts'
import { readRepositoryFile, rows } from '../kit/markdown.ts'
import { ROOT } from '../kit/project.ts'

describe('the references [fast]', () => {
  for (const [page, render] of Object.entries({ 'docs/api.md': apiPage, 'docs/cli.md': cliPage })) {
    it(`have a current ${page}`, () => {
      assert(readRepositoryFile(page) === render(), `${page} is out of date. Run "npm run docs".`)
    })
  }

  it('describe options, methods and nested options, and omit private members', () => {
    const page = apiPage()
    assert.match(page, /^- `concurrency\?: number`: \w/m)
    assert.match(page, /^- `working\(\): void`: \w/m)
    assert.match(page, /^ {2}- `quic\?: boolean`: \w/m)
    assert.doesNotMatch(page, /^- `#/m)
  })

  it('mention only types that are exported', () => {
    assert.deepEqual(
      unexportedTypes().map(({ name, source }) => `${name} in ${source.path}`),
      []
    )
  })

  it('list every error code with its name and retryability', () => {
    const documented = rows(readRepositoryFile('docs/errors.md'), /^`ERR_/).map((cells) => cells.slice(0, 3))
    // The type of STATUS requires an entry for every code.
    const errors = Object.keys(STATUS).map((code) => new MeshError(code as ErrorCode, ''))
    const actual = errors.map(({ code, name, retryable }) => [`\`${code}\``, name, retryable ? 'yes' : 'no'])
    assert.deepEqual(documented.sort(), actual.sort())
  })

  it('list every event kind, with fields that it has', () => {
    const actual = eventFields()
    const documented = rows(readRepositoryFile('docs/events.md'), /^`/)
    assert.deepEqual(documented.flatMap(([kind]) => codeIn(kind!)).sort(), [...actual.keys()].sort())
    for (const [cell, fields] of documented) {
      const [kind] = codeIn(cell!)
      for (const field of codeIn(fields!)) assert(actual.get(kind!)!.has(field), `${kind} has no field ${field}`)
    }
  })

  it('give the log levels of events', () => {
    const kinds = eventFields()
    const table = rows(readRepositoryFile('docs/monitoring.md'), /^`(error|warn|info|debug)`$/)
    assert.equal(table.length, 4)
    for (const [level, examples] of table) {
      for (const kind of codeIn(examples!) as NodeEvent['kind'][]) {
        assert(kinds.has(kind), `${kind} is not an event`)
        assert.equal(`\`${levelOf({ kind })}\``, level, kind)
      }
    }
  })

  it('list every HTTP route and query parameter', () => {
    const page = readRepositoryFile('docs/http.md')
    const routeOf = (method: string, path: string): string =>
      `${method.toUpperCase()} ${path.replace(/\{\w+\}/g, '{}')}`
    const documented = rows(page, /^`[A-Z]+ \//).map(([cell]) =>
      routeOf(...(cell!.slice(1, -1).split(' ') as [string, string]))
    )
    const { paths } = openApiDocument(false, []) as { paths: Record<string, object> }
    const actual = Object.entries(paths).flatMap(([path, item]) =>
      Object.keys(item).flatMap((method) => (method === 'parameters' ? [] : routeOf(method, path)))
    )
    assert.deepEqual(documented.sort(), actual.sort())
    for (const name of Object.values(PARAMETERS).flatMap(Object.keys))
      assert.match(page, new RegExp(`\`\\??${name}[\`=]`))
  })
})

describe('the advice in error messages [fast]', () => {
  const source = globSync('{src,protocols}/**/*.ts', { cwd: ROOT }).map(readRepositoryFile).join('\n')
  const advised = (subject: RegExp): string[] => {
    const advice = new RegExp(`\\b(?:raise|lower|set|check|use|run|see|with|in) [\\\\"\`]*(${subject.source})`, 'gi')
    return Array.from(source.matchAll(advice), ([, text]) => text!)
  }

  it('names configuration keys that exist', () => {
    const keys = rows(readRepositoryFile('docs/configuration.md'), /^`/).flatMap(([cell]) => codeIn(cell!))
    const named = advised(/(?:limits|security|transports|observability|controlPlane|mcp|a2a)\.[\w.]*\w/)
    assert(named.includes('limits.agents'))
    assert.deepEqual(
      named.filter((name) => !keys.some((key) => `${key}.`.startsWith(`${name}.`))),
      []
    )
  })

  it('names commands and flags that exist', () => {
    const program = createProgram({} as Cli)
    const named = advised(/phoenix(?: [a-z-]+)+/)
    assert(named.some((text) => text.startsWith('phoenix data verify --data')))
    for (const text of named) {
      const [, name, ...words] = text.split(' ')
      const group = program.commands.find((each) => each.name() === name)
      assert(group, `There is no command for "${text}"`)
      const { options } = group.commands.find((each) => each.name() === words[0]) ?? group
      for (const flag of words.filter((word) => word.startsWith('--'))) {
        assert(
          options.some(({ long }) => long === flag),
          `"${text}" has an unknown flag`
        )
      }
    }
  })
})

describe('ARCHITECTURE.md [fast]', () => {
  const text = readRepositoryFile('ARCHITECTURE.md')

  it('lists every feature', () => {
    for (const entry of readdirSync(join(ROOT, 'src'), { withFileTypes: true })) {
      if (entry.isDirectory()) assert(text.includes(`](src/${entry.name})`), `src/${entry.name} is missing`)
    }
  })

  it('names paths that exist', () => {
    const paths = text.match(/(?<=`)(src|protocols|scripts|test|docs)\/[^`]*/g)!
    assert.deepEqual(
      paths.filter((path) => !existsSync(join(ROOT, path))),
      []
    )
  })
})

/** The texts between backticks. */
function codeIn(markdown: string): string[] {
  return Array.from(markdown.matchAll(/`([^`]+)`/g), ([, text]) => text!)
}
