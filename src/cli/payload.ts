/** Reads a message payload from a command-line argument, a file or standard input. */

import { readFile } from 'node:fs/promises'
import type { Readable } from 'node:stream'
import { type Command, Option } from 'commander'
import { estimateSize } from '../../protocols/envelope/decoded-size/check.ts'
import { parseText } from '../../protocols/envelope/json/json.ts'
import { Kind, survey } from '../../protocols/envelope/values/kinds.ts'
import { MeshError } from '../../protocols/errors.ts'
import { decodeText } from '../../protocols/text.ts'
import { heapMiBFor, maxDecodedBytes } from '../base/decode-budget.ts'
import type { Session } from './session.ts'

/** A node's default message size limit. */
const MAX_PAYLOAD_BYTES = 16 * 2 ** 20
/** Shorter input cannot fill a heap. */
const UNCHECKED_LENGTH = 2 ** 16
/** A name such as `ping` or `order-7`. JSON's own words keep their meaning. */
const WORD = /^(?!(?:true|false|null)$)\p{L}[\p{L}\p{M}\p{N}_-]*$/u

export interface PayloadFlags {
  text?: boolean
  bytes?: boolean
}

/** Returns the data. Long JSON is decoded only now, and only if the session's node would accept it. */
export type Payload = (session: Pick<Session, 'call'>) => Promise<unknown>

/** Adds the optional argument that `payload` reads, and its flags. */
export function withPayload(command: Command, name = 'data'): Command {
  return command
    .argument(`[${name}]`, 'JSON, or a name such as order-7; @file reads a file, - reads standard input')
    .addOption(new Option('--text', `the ${name} is a string, not JSON`).conflicts('bytes'))
    .option('--bytes', `the ${name} is bytes, not JSON`)
}

/**
 * `argument` is a literal, `@file` or `-`. Its content is JSON unless a flag says otherwise, and a literal of one word
 * needs no quotes. Throws `ERR_USAGE` for any other content.
 */
export async function payload(argument: string | undefined, stdin: Readable, flags: PayloadFlags): Promise<Payload> {
  if (argument === undefined) {
    if (flags.text || flags.bytes)
      throw new MeshError('ERR_USAGE', 'The data is missing. To read standard input, pass -.')
    return async () => null
  }
  // Node.js has decoded the arguments as UTF-8, and replaced any other bytes.
  if (flags.bytes && argument !== '-' && !argument.startsWith('@'))
    throw new MeshError('ERR_USAGE', '--bytes needs @file, or - for standard input.')
  const { source, bytes } = await contentOf(argument, stdin)
  if (flags.bytes) return async () => bytes
  const text = textOf(bytes, source)
  if (flags.text || WORD.test(argument)) return async () => text
  if (text.length <= UNCHECKED_LENGTH) {
    const data = jsonOf(text, source)
    return async () => data
  }
  return async (session) => {
    // A temporary node sets no limit on a command's data.
    const limit = (await session.call('decodedBytes', null)) as number | null
    checkSize(Buffer.from(text), limit ?? Number.POSITIVE_INFINITY)
    return jsonOf(text, source)
  }
}

async function contentOf(argument: string, stdin: Readable): Promise<{ source: string; bytes: Uint8Array }> {
  if (argument === '-') return { source: 'standard input', bytes: await drain(stdin) }
  if (argument.startsWith('@')) return { source: argument.slice(1), bytes: await fileBytes(argument.slice(1)) }
  return { source: 'the argument', bytes: Buffer.from(argument) }
}

function textOf(bytes: Uint8Array, source: string): string {
  try {
    return decodeText(bytes, source)
  } catch (cause) {
    throw new MeshError('ERR_USAGE', `${(cause as Error).message} To send it as it is, add --bytes.`, { cause })
  }
}

function jsonOf(text: string, source: string): unknown {
  const refusal = (problem: string, cause?: MeshError): MeshError => {
    const message = `${source}: ${problem.replace(/\.$/, '')}. Correct the JSON, or add --text to send a string.`
    return new MeshError('ERR_USAGE', message, { cause, details: { ...cause?.details, source } })
  }
  if (text.trim() === '') throw refusal('the text is empty')
  let data: unknown
  try {
    data = parseText(text, 'always')
  } catch (cause) {
    throw refusal((cause as MeshError).message, cause as MeshError)
  }
  if ((survey(data) & Kind.notFinite) !== 0) throw refusal('a number is too large for 64-bit floating point')
  return data
}

function checkSize(json: Uint8Array, nodeLimit: number): void {
  const size = estimateSize(json, 'json', nodeLimit)
  if (size <= maxDecodedBytes()) return
  const message =
    `The data has too many values for this command's heap: decoding it would take ${size} bytes. ` +
    `Send it in smaller parts, or run the command with NODE_OPTIONS=--max-old-space-size=${heapMiBFor(size)}.`
  throw new MeshError('ERR_MESSAGE_TOO_LARGE', message)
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
