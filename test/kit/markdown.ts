/** Extracts code blocks and tables from Markdown, for testing the documentation. */

import { readFileSync } from 'node:fs'

/** A fenced block with its enclosing level-2 heading. */
export interface Fence {
  section: string
  language: string
  /** The words after the language, such as `no-run`. */
  flags: string[]
  text: string
  /** The line of the opening fence, counted from 1. */
  line: number
}

const OPENING_FENCE = /^((?:[\s>]|[-*+] |\d+[.)] )*)(`{3,}(?!.*`)|~{3,})(.*)/

/** The fenced blocks of a Markdown text. Those in lists and quotations lose their indentation. */
export function fences(markdown: string): Fence[] {
  const found: Fence[] = []
  let section = ''
  let open: { fence: Fence; indentation: RegExp; closing: RegExp } | undefined
  for (const [i, line] of markdown.split('\n').entries()) {
    if (open !== undefined) {
      const content = line.replace(open.indentation, '')
      if (open.closing.test(content)) open = undefined
      else open.fence.text += `${content}\n`
      continue
    }
    section = line.match(/^## (.+)/)?.[1] ?? section
    const [, prefix = '', marker, info = ''] = OPENING_FENCE.exec(line) ?? []
    if (marker === undefined) continue
    const [language = '', ...flags] = info.trim().split(/\s+/)
    open = {
      fence: { section, language, flags, text: '', line: i + 1 },
      indentation: new RegExp(`^[\\s>]{0,${prefix.length}}`),
      closing: new RegExp(`^ {0,3}${marker}+\\s*$`)
    }
    found.push(open.fence)
  }
  return found
}

/** The cells of every table row whose first cell matches. */
export function rows(markdown: string, first: RegExp): string[][] {
  return markdown
    .split('\n')
    .filter((line) => line.startsWith('|'))
    .map((line) => line.split('|').slice(1, -1))
    .map((cells) => cells.map((cell) => cell.trim()))
    .filter((cells) => first.test(cells[0] ?? ''))
}

export function readRepositoryFile(path: string): string {
  return readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')
}
