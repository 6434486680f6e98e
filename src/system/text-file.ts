/** Reads text files that users edit. Windows editors add a byte order mark, and PowerShell's `>` writes UTF-16. */

import { readFile } from 'node:fs/promises'

/** Decodes UTF-8, or UTF-16 with a byte order mark. Invalid bytes throw if `fatal`, and otherwise become U+FFFD. */
export function decodeText(bytes: Uint8Array, { fatal = false }: { fatal?: boolean } = {}): string {
  const mark = (bytes[0]! << 8) | bytes[1]!
  const encoding = mark === 0xfffe ? 'utf-16le' : mark === 0xfeff ? 'utf-16be' : 'utf-8'
  return new TextDecoder(encoding, { fatal }).decode(bytes)
}

/** A lone CR becomes a line feed, or a leading comment would swallow the whole file. Rejects as `readFile` does. */
export async function readTextFile(path: string): Promise<string> {
  return decodeText(await readFile(path)).replace(/\r(?!\n)/g, '\n')
}
