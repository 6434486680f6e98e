/** Reads a message payload from a command-line argument, a file or standard input. */

import { readFile } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { parseText } from '../../protocols/envelope/json.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Output } from './output.ts'

/** A node's default message size limit. */
const MAX_PAYLOAD_BYTES = 16 * 2 ** 20

/** `argument` is a literal, `@file` or `-`. The content is parsed as JSON if possible, and is otherwise text. */
export async function payload(argument: string | undefined, stdin: Readable, output: Output): Promise<unknown> {
  if (argument === undefined) return null
  const text = await textOf(argument, stdin)
  try {
    return parseText(text)
  } catch (error) {
    // The shell probably stripped the quotes.
    if (/^\s*\{/.test(text))
      output.note(`sent as text because it is not valid JSON: ${((error as Error).cause as Error).message}`)
    return text
  }
}

async function textOf(argument: string, stdin: Readable): Promise<string> {
  if (argument === '-') return drain(stdin)
  return argument.startsWith('@') ? fileText(argument.slice(1)) : argument
}

async function fileText(path: string): Promise<string> {
  try {
    return await readFile(path, 'utf8')
  } catch (cause) {
    const message = `the file ${path} cannot be read: ${(cause as NodeJS.ErrnoException).code}`
    throw new MeshError('ERR_USAGE', message, { cause, details: { path } })
  }
}

async function drain(stdin: Readable): Promise<string> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of stdin) {
    length += chunk.length
    if (length > MAX_PAYLOAD_BYTES)
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `more than ${MAX_PAYLOAD_BYTES} bytes were piped in`)
    chunks.push(Buffer.from(chunk))
  }
  return Buffer.concat(chunks).toString('utf8')
}
