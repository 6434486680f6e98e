/** Applies `limits.decodedBytes` to the messages of a hosted MCP server, before the SDK parses them. */

import { checkData, type DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { MeshError, meshErrorOf, propertyOf } from '../../../../protocols/errors.ts'
import type { JsonGuard } from '../../bounded-body.ts'
import type { Outcome } from '../relay/frames.ts'

const INTERNAL_ERROR = -32_603
/** The member of an error's data that holds the code of this node's refusal. */
const REFUSED = 'phoenix-mesh/refused'
/** The members around a result are short. */
const ENVELOPE_BYTES = 512
const ID = /"id"\s*:\s*(-?(?:0|[1-9]\d*)|"[\w .:/-]*")/
const LF = 0x0a

/**
 * Replaces a response that exceeds the limit with an error response, so that only its call fails. Any other such
 * message is reported and becomes a notification that the SDK ignores.
 */
export function responseGuard(limit: DecodeLimit, report: (line: string) => void): JsonGuard {
  return (json) => {
    try {
      checkData(json, 'json', limit)
      return json
    } catch (cause) {
      const { code, message } = cause as MeshError
      const id = idOfResponse(Buffer.from(json.buffer, json.byteOffset, json.length))
      if (id === undefined) {
        report(`A message from the server was dropped. ${message}`)
        return Buffer.from(JSON.stringify({ jsonrpc: '2.0', method: `notifications/${REFUSED}` }))
      }
      const error = JSON.stringify({ code: INTERNAL_ERROR, message, data: { [REFUSED]: code } })
      return Buffer.from(`{"jsonrpc":"2.0","id":${id},"error":${error}}`)
    }
  }
}

/** The id is before or after the only nested member. Returns its JSON text. */
function idOfResponse(json: Buffer): string | undefined {
  const head = /^\s*\{[^{[]*/.exec(json.toString('utf8', 0, ENVELOPE_BYTES))?.[0] ?? ''
  const tail = /[^}\]]*\}\s*$/.exec(json.toString('utf8', Math.max(0, json.length - ENVELOPE_BYTES)))?.[0] ?? ''
  return (head + tail).includes('"method"') ? undefined : ID.exec(head + tail)?.[1]
}

/** Throws the mesh error behind an error response of `responseGuard`, and returns any other outcome. */
export function throwIfRefused(outcome: Outcome): Outcome {
  if (!('error' in outcome)) return outcome
  const code = propertyOf(outcome.error.data, REFUSED)
  if (code === 'ERR_MESSAGE_TOO_LARGE' || code === 'ERR_MALFORMED') throw meshErrorOf(code, outcome.error.message)
  return outcome
}

/** Splits a byte stream into lines of bounded length. */
export class LineBuffer {
  readonly #maxBytes: number
  /** Chunks of the incomplete line. */
  #pieces: Uint8Array[] = []
  #held = 0

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Yields the lines that this chunk completes. Throws if a line is too long. */
  *split(chunk: Uint8Array): Generator<Uint8Array> {
    for (let from = 0; from < chunk.length; ) {
      const end = chunk.indexOf(LF, from) + 1 || chunk.length
      this.#held += end - from
      if (this.#held > this.#maxBytes) {
        this.#pieces = []
        throw new MeshError('ERR_MESSAGE_TOO_LARGE', `A line from the server exceeds ${this.#maxBytes} bytes.`)
      }
      this.#pieces.push(chunk.subarray(from, end))
      from = end
      if (chunk[end - 1] !== LF) return
      this.#held = 0
      yield Buffer.concat(this.#pieces.splice(0))
    }
  }
}
