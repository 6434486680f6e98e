/** Type-checks every code block of the manual. docs/development.md describes the conventions. */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join, parse } from 'node:path'
import { readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import {
  BLOCKS,
  type Block,
  blocksOf,
  fileNameOf,
  PAGES,
  pageName,
  SCOPES,
  SCRIPT_LANGUAGES,
  uncheckedCode
} from './blocks.ts'
import { pythonErrors } from './check-python.ts'
import { scriptErrors } from './check-scripts.ts'

const MISTAKES = readRepositoryFile('test/docs/mistakes.md')

/** `next build` checks these in test/package/next.ts, where the types of React and Next.js are installed. */
function isNextFile(block: Block): boolean {
  return block.page === 'docs/nextjs.md' && /\.tsx?$/.test(fileNameOf(block) ?? '')
}

/** The manual and the deliberate mistakes share one run, so a checker that checks nothing fails. */
function testChecker(check: (blocks: Block[]) => Promise<string[]>, languages: string[], comment: string): void {
  const isSelected = (block: Block) => languages.includes(block.language) && !isNextFile(block)
  const isDeliberate = (error: string) => error.startsWith('mistakes.md:')
  const blocks = BLOCKS.filter(isSelected)
  let errors: string[]

  before(async function () {
    this.timeout(600_000)
    errors = await check([...blocks, ...blocksOf('mistakes.md', MISTAKES).filter(isSelected)])
  })

  it(`compile in strict mode: ${blocks.length} blocks`, () => {
    assert.notEqual(blocks.length, 0)
    const unexpected = errors.filter((error) => !isDeliberate(error))
    assert(unexpected.length === 0, `The manual has type errors:\n${unexpected.join('\n')}`)
  })

  it('fail with the page and line of a wrong option, a wrong method or an untyped context', () => {
    for (const [i, line] of MISTAKES.split('\n').entries()) {
      const expected = line.split(`${comment} error: `)[1]
      const found = errors.filter((error) => error.startsWith(`mistakes.md:${i + 1}: `)).join('\n')
      if (expected === undefined) assert.equal(found, '')
      else assert(found.includes(expected), `mistakes.md:${i + 1} must fail with ${expected}, but got "${found}".`)
    }
  })
}

describe('the code blocks of the manual [fast]', () => {
  it('are all visible to the type checkers', () => {
    assert.deepEqual(
      PAGES.flatMap((page) => uncheckedCode(page, readRepositoryFile(page))),
      []
    )
  })

  it('cannot avoid them by another spelling, a missing fence or a comment', () => {
    const blocks = [
      ...['', 'typescript', 'TS', 'javascript', 'mjs', 'jsx', 'py', 'python3', 'ts{1}'].map(
        (name) => `~~~${name}\nf()\n~~~`
      ),
      '    f()',
      '\tf()',
      '<pre>f()</pre>',
      '```js\n// @ts-nocheck\n```',
      '```python\nf()  # type: ignore\n```'
    ]
    for (const block of blocks)
      assert.match(uncheckedCode('a.md', `Text\n\n${block}\n`).join('\n'), /^a\.md:3: .*$/, block)
    assert.deepEqual(uncheckedCode('a.md', '- List\n  - Item\n\n    Paragraph\n'), [])
  })

  it('have scopes that belong to a page and declare nothing as any', () => {
    const names = ['common', 'mistakes', ...PAGES.map(pageName)]
    for (const file of readdirSync(SCOPES)) {
      assert(names.includes(parse(file).name), `test/docs/scopes/${file} belongs to no page.`)
      assert.doesNotMatch(readFileSync(join(SCOPES, file), 'utf8'), /\b(any|Any|Payload)\b/, file)
    }
  })

  describe('in TypeScript and JavaScript [slow]', () => testChecker(scriptErrors, SCRIPT_LANGUAGES, '//'))

  needs('package-python').describe('in Python [slow]', () => testChecker(pythonErrors, ['python'], '#'))
})
