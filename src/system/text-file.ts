/** Reads text files that users edit. Windows editors add a byte order mark, and PowerShell's `>` writes UTF-16. */

import { readFile } from 'node:fs/promises'

/** Decodes UTF-8, or UTF-16 with a byte order mark. Invalid bytes throw if `fatal`, and otherwise become U+FFFD. */
export function decodeText(bytes: Uint8Array, { fatal = false }: { fatal?: boolean } = {}): string {
  const mark = (bytes[0]! << 8) | bytes[1]!
  const encoding = mark === 0xfffe ? 'utf-16le' : mark === 0xfeff ? 'utf-16be' : 'utf-8'
  return new TextDecoder(encoding, { fatal }).decode(bytes)
}

/**
 * Decodes the content of a text file. Concatenated files have byte order marks on later lines too. A lone CR becomes a
 * line feed, or a leading comment would swallow the whole file.
 */
export function textOfFile(bytes: Uint8Array): string {
  // These files begin with an ASCII character, so a zero byte beside it means UTF-16 without a mark.
  const unmarked = bytes[1] === 0 ? 'utf-16le' : bytes[0] === 0 ? 'utf-16be' : undefined
  const text = unmarked === undefined ? decodeText(bytes) : new TextDecoder(unmarked).decode(bytes)
  return text.replace(/\r(?!\n)/g, '\n').replace(/^\uFEFF+/gm, '')
}

/** Splits a key or certificate into words. In a variable, its line breaks often become spaces or a literal `\n`. */
export function wordsOf(text: string): string[] {
  return text.split(/\s|\\[nr]/).filter((word) => word !== '')
}

/** Rejects as `readFile` does. */
export async function readTextFile(path: string): Promise<string> {
  return textOfFile(await readFile(path))
}
