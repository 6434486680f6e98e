import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { type ErrorCode, MeshError } from '../../protocols/errors.ts'
import { STATUS } from '../../protocols/http2/index.ts'
import { apiPage } from '../../scripts/docs/api-page.ts'
import { cliPage } from '../../scripts/docs/cli-page.ts'
import { eventKinds, unexportedTypes } from '../../scripts/docs/public-api.ts'
import { readRepositoryFile, rows } from '../kit/markdown.ts'
import { ROOT } from '../kit/project.ts'

describe('the references', () => {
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

  it('list every event kind', () => {
    const documented = rows(readRepositoryFile('docs/events.md'), /^`/).map(([kind]) => kind!.slice(1, -1))
    assert.deepEqual(documented.sort(), eventKinds().sort())
  })
})

describe('ARCHITECTURE.md', () => {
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
