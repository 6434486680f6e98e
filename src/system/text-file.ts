/** Reads text files that users edit. */

import { readFile } from 'node:fs/promises'
import { MeshError } from '../../protocols/errors.ts'
import { decodeText } from '../../protocols/text.ts'

/** Rejects as `readFile` does, or with `ERR_MALFORMED` if the file is not text. */
export async function readTextFile(path: string): Promise<string> {
  const text = decodeText(await readFile(path), path)
  // UTF-16 without a mark is often valid UTF-8, and would become another secret or name.
  if (text.includes('\0'))
    throw new MeshError(
      'ERR_MALFORMED',
      `${path} contains NUL bytes, as UTF-16 without a byte order mark does. Save it as UTF-8.`
    )
  // A lone CR ends a line too, or a leading comment would swallow the file. Concatenated files have a mark on each part.
  return text.replace(/\r(?!\n)/g, '\n').replace(/^\uFEFF+/gm, '')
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
