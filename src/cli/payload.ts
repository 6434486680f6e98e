/** Reads a message payload from a command-line argument, a file or standard input. */

import { readFile } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { estimateSize } from '../../protocols/envelope/decoded-size/check.ts'
import { parseText } from '../../protocols/envelope/json/json.ts'
import { MeshError, propertyOf } from '../../protocols/errors.ts'
import { heapMiBFor, maxDecodedBytes } from '../base/decode-budget.ts'
import { decodeText } from '../system/text-file.ts'
import type { Output } from './output.ts'
import type { Session } from './session.ts'

/** A node's default message size limit. */
const MAX_PAYLOAD_BYTES = 16 * 2 ** 20
/** Shorter input cannot fill a heap. */
const UNCHECKED_LENGTH = 2 ** 16

/** Returns the data. Long JSON is decoded only now, and only if the session's node would accept it. */
export type Payload = (session: Pick<Session, 'call'>) => Promise<unknown>

/**
 * `argument` is a literal, `@file` or `-`. A `.json` file must be JSON. Other content is JSON if it parses, otherwise
 * text, and bytes if it is not Unicode.
 */
export async function payload(argument: string | undefined, stdin: Readable, output: Output): Promise<Payload> {
  if (argument === undefined) return async () => null
  if (argument !== '-' && !argument.startsWith('@')) return bounded(argument, () => jsonOrText(argument, output))
  const path = argument.slice(1)
  const bytes = await (argument === '-' ? drain(stdin) : fileBytes(path))
  const text = textOf(bytes)
  if (/\.json$/i.test(path)) return bounded(text ?? '', () => jsonFile(path, text))
  if (text !== undefined) return bounded(text, () => jsonOrText(text, output))
  output.note('sent as bytes because it is not UTF-8 text')
  return async () => bytes
}

function bounded(text: string, decode: () => unknown): Payload {
  if (text.length <= UNCHECKED_LENGTH || !startsAsJson(text)) {
    const data = decode()
    return async () => data
  }
  return async (session) => {
    checkSize(Buffer.from(text), await limitOf(session))
    return decode()
  }
}

/** Text that fails this test, such as a log file, is not limited: parsing it stops before many values are built. */
function startsAsJson(text: string): boolean {
  try {
    parseText(text.slice(0, UNCHECKED_LENGTH).replaceAll('\n', ' '))
    return true
  } catch (error) {
    // The cut may split a token, whose start is then reported.
    return !(Number((error as MeshError).details?.column) < UNCHECKED_LENGTH - 16)
  }
}

/** Older nodes and temporary nodes set no limit on a command's data. */
async function limitOf(session: Pick<Session, 'call'>): Promise<number> {
  try {
    return ((await session.call('decodedBytes', null)) as number | null) ?? Number.POSITIVE_INFINITY
  } catch (error) {
    if (propertyOf(error, 'code') === 'ERR_UNSUPPORTED') return Number.POSITIVE_INFINITY
    throw error
  }
}

function checkSize(json: Uint8Array, nodeLimit: number): void {
  const size = estimateSize(json, 'json', nodeLimit)
  if (size <= maxDecodedBytes()) return
  const message =
    `The data has too many values for this command's heap: decoding it would take ${size} bytes. ` +
    `Send it in smaller parts, or run the command with NODE_OPTIONS=--max-old-space-size=${heapMiBFor(size)}.`
  throw new MeshError('ERR_MESSAGE_TOO_LARGE', message)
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
