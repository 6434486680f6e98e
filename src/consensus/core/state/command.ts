/** Encoding of the commands in a consensus log. */

import { pack, unpack } from '../../../../protocols/envelope/messagepack/messagepack.ts'
import { withOwnBytes } from './copy-bytes.ts'
import { malformed } from './validation.ts'

export interface Command {
  /** The index of the entry that opened the session, or 0 for a command without deduplication. */
  readonly session: number
  /** Starts at 1 within a session, and is 0 without one. */
  readonly number: number
  /** The lowest number whose outcome the client still awaits. */
  readonly oldest: number
  readonly part: string
  readonly body: unknown
}

/**
 * Encodes `[session, number, oldest, part, body]` as MessagePack. Throws `ERR_UNREPRESENTABLE` with the value's path.
 */
export function encodeCommand({ session, number, oldest, part, body }: Command): Uint8Array {
  return pack([session, number, oldest, part, body])
}

/** The result shares no memory with `bytes`. Throws `ERR_MALFORMED`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const fields = unpack(bytes)
  if (!Array.isArray(fields) || fields.length !== 5) throw malformed('a command must be an array of five fields')
  const [session, number, oldest, part, body] = fields
  if (!areNumbers(session, number, oldest)) throw malformed('the command has invalid session numbers')
  if (typeof part !== 'string') throw malformed("the command's part must be a string")
  return { session, number, oldest, part, body: withOwnBytes(body) }
}

/** Reads the part name without decoding the body. Returns undefined if the command is malformed. */
export function partOf(bytes: Uint8Array): string | undefined {
  let at = 1
  for (let field = 0; field < 3; field++) at += NUMBER_BYTES.get(bytes[at]!) ?? 1
  const head = bytes[at] ?? 0
  const end = at + 1 + (head & 0x1f)
  // Part names are short enough for a MessagePack fixstr.
  if (bytes[0] !== 0x95 || (head & 0xe0) !== 0xa0 || end > bytes.length) return undefined
  return String.fromCharCode(...bytes.subarray(at + 1, end))
}

/** The encoded sizes of MessagePack unsigned integers and floats, by type byte. A fixint takes one byte. */
const NUMBER_BYTES = new Map<number, number>([
  ...([0xcc, 0xcd, 0xce, 0xcf] as const).map((head, i) => [head, 1 + 2 ** i] as const),
  ...([0xca, 0xcb] as const).map((head, i) => [head, 5 + 4 * i] as const)
])

function areNumbers(session: unknown, number: unknown, oldest: unknown): boolean {
  if (!Number.isSafeInteger(session) || !Number.isSafeInteger(number) || !Number.isSafeInteger(oldest)) return false
  if (session === 0) return number === 0 && oldest === 0
  return (session as number) > 0 && (oldest as number) >= 1 && (oldest as number) <= (number as number)
}
