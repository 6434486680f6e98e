/** Reads a message payload from a command-line argument, a file or standard input. */

import { readFile } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { parseText } from '../../protocols/envelope/json.ts'
import { MeshError } from '../../protocols/errors.ts'
import { decodeText } from '../system/text-file.ts'
import type { Output } from './output.ts'

/** A node's default message size limit. */
const MAX_PAYLOAD_BYTES = 16 * 2 ** 20

/**
 * `argument` is a literal, `@file` or `-`. A `.json` file must be JSON. Other content is JSON if it parses, otherwise
 * text, and bytes if it is not Unicode.
 */
export async function payload(argument: string | undefined, stdin: Readable, output: Output): Promise<unknown> {
  if (argument === undefined) return null
  if (argument !== '-' && !argument.startsWith('@')) return jsonOrText(argument, output)
  const path = argument.slice(1)
  const bytes = await (argument === '-' ? drain(stdin) : fileBytes(path))
  const text = textOf(bytes)
  if (/\.json$/i.test(path)) return jsonFile(path, text)
  if (text !== undefined) return jsonOrText(text, output)
  output.note('sent as bytes because it is not UTF-8 text')
  return bytes
}

function jsonOrText(text: string, output: Output): unknown {
  try {
    return parseText(text, 'always')
  } catch (error) {
    // The shell probably stripped the quotes, or kept the single quotes as cmd.exe does.
    if (/^\s*'?(\{|\[\s*([{["']|-?[\d.]+\s*,))/.test(text))
      output.note(`sent as text because ${(error as Error).message}`)
    return text
  }
}

function jsonFile(path: string, text: string | undefined): unknown {
  if (text === undefined)
    throw new MeshError('ERR_USAGE', `${path} is not UTF-8 text. Save it as UTF-8.`, { details: { path } })
  try {
    return parseText(text, 'always')
  } catch (cause) {
    const { message, details } = cause as MeshError
    throw new MeshError('ERR_USAGE', `${path}: ${message}`, { cause, details: { ...details, path } })
  }
}

function textOf(bytes: Uint8Array): string | undefined {
  try {
    return decodeText(bytes, { fatal: true })
  } catch {
    return undefined
  }
}

async function fileBytes(path: string): Promise<Uint8Array> {
  try {
    return await readFile(path)
  } catch (cause) {
    const message = `the file ${path} cannot be read: ${(cause as NodeJS.ErrnoException).code}`
    throw new MeshError('ERR_USAGE', message, { cause, details: { path } })
  }
}

async function drain(stdin: Readable): Promise<Uint8Array> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of stdin) {
    length += chunk.length
    if (length > MAX_PAYLOAD_BYTES)
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `more than ${MAX_PAYLOAD_BYTES} bytes were piped in`)
    chunks.push(Buffer.from(chunk))
  }
  return Buffer.concat(chunks)
}
