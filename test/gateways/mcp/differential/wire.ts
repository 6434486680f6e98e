/** JSON-RPC messages as they are on the wire. The SDKs drop unknown fields and round integers, which would hide faults. */

import type { Readable } from 'node:stream'
import { parseText } from '../../../../protocols/envelope/json/json.ts'

// biome-ignore lint/suspicious/noExplicitAny: tests build and read messages of any shape
export type Json = Record<string, any>
export type Revision = '2025-11-25' | '2026-07-28'

export const REVISIONS: readonly Revision[] = ['2025-11-25', '2026-07-28']
/** The prefix of the `_meta` keys that the 2026 revision defines. */
export const SPEC = 'io.modelcontextprotocol/'

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

export const parse = (text: string): Json => parseText(text) as Json
export const stringify = (json: unknown): string =>
  JSON.stringify(json, (_, value) => (typeof value === 'bigint' ? rawJSON(String(value)) : value))

/** Unlike `readline`, this does not split at U+2028, which JSON strings may contain. */
export async function* linesOf(input: Readable): AsyncGenerator<string> {
  let partial = ''
  for await (const chunk of input.setEncoding('utf8')) {
    const lines = (partial + chunk).split('\n')
    partial = lines.pop()!
    yield* lines.filter((line) => line.trim() !== '')
  }
}
