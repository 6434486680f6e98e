import { MeshError } from '../../protocols/errors.ts'
import { readFailure, readTextFile } from './text-file.ts'

/** Reads a secret from a file and trims it. Rejects with `ERR_CONFIG` naming the option `key`. */
export async function readSecret(file: string, key: string): Promise<string> {
  const wrong = (what: string, cause?: unknown): MeshError =>
    new MeshError('ERR_CONFIG', `${key}: ${file} ${what}`, { cause, details: { key } })
  const text = await readTextFile(file).catch((cause) => {
    throw wrong(`cannot be read (${readFailure(cause)})`, cause)
  })
  if (text.trim() === '') throw wrong('is empty')
  return text.trim()
}
