/** Finds and classifies the code blocks of the manual. docs/development.md describes the conventions. */

import { globSync } from 'node:fs'
import { join } from 'node:path'
import { type Fence, fences, readRepositoryFile } from '../kit/markdown.ts'
import { ROOT } from '../kit/project.ts'

export interface Block extends Fence {
  page: string
}

export const SCRIPT_LANGUAGES = ['ts', 'tsx', 'js']
const CHECKED_LANGUAGES = [...SCRIPT_LANGUAGES, 'python']
/** The list is closed, so that a block cannot avoid its check as `typescript` or `py`. */
const LANGUAGES = [...CHECKED_LANGUAGES, 'console', 'diff', 'erlang', 'json', 'mermaid', 'nginx', 'sh', 'text', 'yaml']
const SUPPRESSION = /@ts-(ignore|nocheck)|# *(type: *ignore|mypy:)/

/** Has the declarations of the free variables of each page. */
export const SCOPES = join(import.meta.dirname, 'scopes')

export const PAGES = globSync(['*.md', 'docs/**/*.md', 'python/README.md', 'examples/**/*.md'], {
  cwd: ROOT,
  exclude: ['**/node_modules']
}).sort()

export const BLOCKS = PAGES.flatMap((page) => blocksOf(page, readRepositoryFile(page)))

export function blocksOf(page: string, markdown: string): Block[] {
  const lines = markdown.split('\n')
  return fences(markdown)
    .filter((fence) => !(page === 'docs/api.md' && isSignature(fence, lines)))
    .map((fence) => ({ ...fence, page }))
}

/** A generated signature declares the name in its heading. The other blocks of the API reference are examples. */
function isSignature({ text, line }: Fence, lines: string[]): boolean {
  const heading = lines.slice(0, line).findLast((one) => one.startsWith('### '))
  // A type may be exported under another name than it is declared with.
  return text.startsWith('type ') || heading === `### ${/^(?:async )?(?:function|const) (\w+)/.exec(text)?.[1]}`
}

/** Whether the block is a complete program, which programs.spec.ts runs. */
export function isProgram({ language, flags, text }: Block): boolean {
  return language === 'ts' && text.startsWith('import ') && !flags.includes('no-run')
}

/** The file name that a comment in the first line gives. */
export function fileNameOf({ text }: Block): string | undefined {
  return /^(?:\/\/|#) (\S+\.(?:m?[jt]s|tsx|py))\n/.exec(text)?.[1]
}

/** Turns `docs/jobs.md` into `jobs`, and `examples/python/README.md` into `examples-python-readme`. */
export function pageName(page: string): string {
  return page
    .replace(/^docs\/|\.md$/g, '')
    .replaceAll('/', '-')
    .toLowerCase()
}

/** Puts `header` on the line of the opening fence, so that a checker reports the line numbers of the page. */
export function aligned({ line }: Block, header: string, body: string): string {
  return `${'\n'.repeat(line - 1)}${header}\n${body}`
}

/** Reports the code of a page that the type checkers would miss. */
export function uncheckedCode(page: string, markdown: string): string[] {
  const problems: string[] = []
  const prose = markdown.split('\n')
  for (const { language, text, line } of fences(markdown)) {
    if (!LANGUAGES.includes(language))
      problems.push(`${page}:${line}: The language "${language}" is unknown. Use one of ${LANGUAGES.join(', ')}.`)
    if (CHECKED_LANGUAGES.includes(language) && SUPPRESSION.test(text))
      problems.push(`${page}:${line}: A comment turns the type checker off. Fix the block or the package's types.`)
    prose.fill('', line, line + text.split('\n').length)
  }
  // Markdown also renders a paragraph as code if it is indented by four spaces more than its list item.
  let margin = 0
  for (const [i, text] of prose.entries()) {
    const indentation = text.replaceAll('\t', '    ').search(/\S/)
    if (/^\s*<pre\b/.test(text) || (indentation >= margin + 4 && !prose[i - 1]))
      problems.push(`${page}:${i + 1}: The code has no language. Put it in a fenced block.`)
    if (indentation >= 0) margin = /^ *([-*+]|\d+[.)]) /.exec(text)?.[0].length ?? Math.min(margin, indentation)
  }
  return problems
}
