/** Reads text files that users edit. */

import { readFile } from 'node:fs/promises'
import { decodeText } from '../../protocols/text.ts'

/** Rejects as `readFile` does, or with `ERR_MALFORMED` if the file is not text. */
export async function readTextFile(path: string): Promise<string> {
  // A lone CR ends a line too. Otherwise a leading comment would swallow the whole file.
  return decodeText(await readFile(path), path).replace(/\r(?!\n)/g, '\n')
}

/** Why `readTextFile` failed, for the end of an error message. */
export function readFailure(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException
  return code === 'ERR_MALFORMED' ? message : String(code)
}

/** Splits a key or certificate into words. In a variable, its line breaks often become spaces or a literal `\n`. */
export function wordsOf(text: string): string[] {
  return text.split(/\s|\\[nr]/).filter((word) => word !== '')
}
