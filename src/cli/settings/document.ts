/** Finds and parses the configuration file. Short commands load this, so it must not import the node's schema. */

import type { Document } from 'yaml'
import { MeshError } from '../../../protocols/errors.ts'
import { readFailure, readTextFile } from '../../system/text-file.ts'

export const DEFAULT_FILE = './phoenix.yaml'
const MAX_FILE = 2 ** 20

export interface ConfigFile {
  readonly tree: Record<string, unknown>
  /** Has each scalar as it was written. */
  readonly document: Document
}

/** The file that the user named, if any. */
export function configPathOf(env: NodeJS.ProcessEnv, flag?: string): string | undefined {
  return flag ?? (env.PHOENIX_CONFIG || undefined)
}

/** Reads YAML or JSON. Returns undefined if the default file is missing. Throws `ERR_CONFIG` naming the file. */
export async function readConfigFile(asked: string | undefined): Promise<ConfigFile | undefined> {
  const path = asked ?? DEFAULT_FILE
  const text = await read(path, asked === undefined)
  if (text === undefined) return undefined
  if (text.length > MAX_FILE) throw invalidFile(path, `is longer than ${MAX_FILE} bytes`)
  const { document, tree } = await parse(text).catch((cause: Error) => {
    throw invalidFile(path, `is neither YAML nor JSON: ${cause.message.split('\n')[0]}`, cause)
  })
  if (typeof tree !== 'object' || Array.isArray(tree)) throw invalidFile(path, 'must hold keys and values')
  return { document, tree }
}

async function read(path: string, optional: boolean): Promise<string | undefined> {
  try {
    return await readTextFile(path)
  } catch (cause) {
    if (optional && (cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw invalidFile(path, `cannot be read (${readFailure(cause)})`, cause)
  }
}

async function parse(text: string): Promise<ConfigFile> {
  const { parseDocument } = await import('yaml')
  const document = parseDocument(text, { merge: true })
  if (document.errors.length > 0) throw document.errors[0]
  for (const warning of document.warnings) process.emitWarning(warning)
  return { document, tree: document.toJS() ?? {} }
}

export function invalidFile(path: string, what: string, cause?: unknown): MeshError {
  const details = { key: 'config', source: path }
  return new MeshError('ERR_CONFIG', `the configuration file ${path} ${what}`, { cause, details })
}
