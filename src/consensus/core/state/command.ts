import { pack, unpack } from '../../../../protocols/envelope/messagepack.ts'
import { withOwnBytes } from './copy-bytes.ts'
import { malformed } from './validation.ts'

/** What an entry of the log tells the replicas to do. */
export interface Command {
  /** Index of the entry that opened the session; 0 for what is applied as often as it is in the log. */
  readonly session: number
  /** Counts from 1 in a session; 0 without one. */
  readonly number: number
  /** The least number of the session whose outcome is still waited for. */
  readonly oldest: number
  readonly part: string
  readonly body: unknown
}

/** `[session, number, oldest, part, body]` as MessagePack. `ERR_UNREPRESENTABLE`, with a path from `$` on. */
export function encodeCommand({ session, number, oldest, part, body }: Command): Uint8Array {
  return pack([session, number, oldest, part, body])
}

/** Shares no memory with the bytes. `ERR_MALFORMED`. */
export function decodeCommand(bytes: Uint8Array): Command {
  const fields = unpack(bytes)
  if (!Array.isArray(fields) || fields.length !== 5) throw malformed('no command')
  const [session, number, oldest, part, body] = fields
  if (!areNumbers(session, number, oldest)) throw malformed('the numbers of a command')
  if (typeof part !== 'string') throw malformed('a command for no part')
  return { session, number, oldest, part, body: withOwnBytes(body) }
}

/** For which part it is, without reading the rest of it; undefined for what is no command. */
export function partOf(bytes: Uint8Array): string | undefined {
  let at = 1
  for (let field = 0; field < 3; field++) at += NUMBER_BYTES.get(bytes[at]!) ?? 1
  const head = bytes[at] ?? 0
  const end = at + 1 + (head & 0x1f)
  // Every part's name is a short text.
  if (bytes[0] !== 0x95 || (head & 0xe0) !== 0xa0 || end > bytes.length) return undefined
  return String.fromCharCode(...bytes.subarray(at + 1, end))
}

/** Of MessagePack's unsigned integers and floats, by their first byte; small ones are that byte. */
const NUMBER_BYTES = new Map<number, number>([
  ...([0xcc, 0xcd, 0xce, 0xcf] as const).map((head, i) => [head, 1 + 2 ** i] as const),
  ...([0xca, 0xcb] as const).map((head, i) => [head, 5 + 4 * i] as const)
])

function areNumbers(session: unknown, number: unknown, oldest: unknown): boolean {
  if (!Number.isSafeInteger(session) || !Number.isSafeInteger(number) || !Number.isSafeInteger(oldest)) return false
  if (session === 0) return number === 0 && oldest === 0
  return (session as number) > 0 && (oldest as number) >= 1 && (oldest as number) <= (number as number)
}
