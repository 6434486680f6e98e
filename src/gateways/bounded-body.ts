/** Bounds the responses that gateways read, and checks JSON or event streams before an SDK parses them. */

import { MeshError } from '../../protocols/errors.ts'
import { Media } from '../../protocols/http2/constants.ts'

/** Returns the JSON to pass on in place of `json`, which may be `json` itself. Throwing fails the body. */
export type JsonGuard = (json: Uint8Array) => Uint8Array

const LF = 0x0a
const CR = 0x0d
const DATA_LINE = /^data(?::|$)/

export interface BodyBounds {
  readonly maxBytes: number
  readonly guard: JsonGuard
}

/**
 * Passes a body on in units that `guard` has seen: event by event for an event stream, and otherwise as a whole. A unit
 * of more than `maxBytes` fails the body with `ERR_MESSAGE_TOO_LARGE`.
 */
export function boundedBody(
  { headers }: Response,
  { maxBytes, guard }: BodyBounds
): TransformStream<Uint8Array, Uint8Array> {
  const events = headers.get('content-type')?.toLowerCase().includes(Media.events) ? new EventEnds() : undefined
  let pieces: Uint8Array[] = []
  let held = 0
  const hold = (piece: Uint8Array): void => {
    held += piece.length
    if (held > maxBytes) throw tooLarge(maxBytes)
    pieces.push(piece)
  }
  const take = (): Uint8Array => {
    const unit = Buffer.concat(pieces)
    pieces = []
    held = 0
    if (events === undefined) return guard(unit)
    // An SDK that expects JSON ignores the media type.
    if (/^\ufeff?\s*[[{]/.test(unit.toString('utf8')))
      throw new MeshError('ERR_MALFORMED', 'The response is not an event stream.')
    return guardEvent(unit, guard)
  }
  return new TransformStream({
    transform(chunk, controller) {
      let from = 0
      for (const end of events?.in(chunk) ?? []) {
        hold(chunk.subarray(from, end))
        controller.enqueue(take())
        from = end
      }
      hold(chunk.subarray(from))
    },
    flush: (controller) => controller.enqueue(take())
  })
}

/** Buffers a body. Rejects with `ERR_MESSAGE_TOO_LARGE` once it exceeds `maxBytes`. */
export async function readBody(body: AsyncIterable<Uint8Array>, maxBytes: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of body) {
    if ((bytes += chunk.length) > maxBytes) throw tooLarge(maxBytes)
    chunks.push(chunk)
  }
  return chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks, bytes)
}

function tooLarge(maxBytes: number): MeshError {
  return new MeshError('ERR_MESSAGE_TOO_LARGE', `The response exceeds the limit of ${maxBytes} bytes.`)
}

function guardEvent(event: Buffer, guard: JsonGuard): Uint8Array {
  const text = event.toString('latin1')
  const lines = text.replace(/^\xef\xbb\xbf/, '').match(/[^\r\n]+/g) ?? []
  const data = lines.filter((line) => DATA_LINE.test(line)).map((line) => line.slice('data:'.length))
  const json = Buffer.from(data.join('\n'), 'latin1')
  const replacement = guard(json)
  if (replacement === json) return event
  const fields = lines.filter((line) => !DATA_LINE.test(line)).map((line) => `${line}\n`)
  return Buffer.concat([Buffer.from(`${fields.join('')}data: `, 'latin1'), replacement, Buffer.from('\n\n')])
}

/** Finds the blank lines that end events. Lines end with LF, CR or both. */
class EventEnds {
  #isAtLineStart = true
  #isAfterReturn = false
  #wasBlank = false;

  /** Yields the offset after each blank line. After CR LF it yields twice, because the chunk may end between them. */
  *in(chunk: Uint8Array): Generator<number> {
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at]
      const isBreak = byte === LF || byte === CR
      if (byte !== LF || !this.#isAfterReturn) this.#wasBlank = isBreak && this.#isAtLineStart
      this.#isAtLineStart = isBreak
      this.#isAfterReturn = byte === CR
      if (this.#wasBlank) yield at + 1
    }
  }
}
