import { parseText } from '../../../protocols/envelope/json/json.ts'
import { MeshError } from '../../../protocols/errors.ts'

const NEWLINE = 0x0a

/** Push parser for newline-delimited JSON, with lines of at most `limit` bytes. */
export class LineReader {
  readonly #limit: number
  readonly #line: (value: unknown) => void
  readonly #admit: ((line: Buffer) => boolean) | undefined
  #parts: Uint8Array[] = []
  #length = 0

  /** A line for which `admit` returns false is skipped without being parsed. */
  constructor(limit: number, line: (value: unknown) => void, admit?: (line: Buffer) => boolean) {
    this.#admit = admit
    this.#limit = limit
    this.#line = line
  }

  /** Throws `ERR_LIMIT` if a line is too long and `ERR_MALFORMED` if it is not JSON. */
  push(chunk: Uint8Array): void {
    let rest = chunk
    for (let end = rest.indexOf(NEWLINE); end !== -1; end = rest.indexOf(NEWLINE)) {
      this.#keep(rest.subarray(0, end))
      rest = rest.subarray(end + 1)
      const bytes = Buffer.concat(this.#parts, this.#length)
      this.#parts = []
      this.#length = 0
      if (this.#admit?.(bytes) === false) continue
      const text = bytes.toString('utf8')
      if (text.trim() !== '') this.#line(parse(text))
    }
    this.#keep(rest)
  }

  #keep(bytes: Uint8Array): void {
    this.#length += bytes.length
    if (this.#length > this.#limit) throw new MeshError('ERR_LIMIT', `a line is longer than ${this.#limit} bytes`)
    if (bytes.length > 0) this.#parts.push(bytes)
  }
}

function parse(text: string): unknown {
  try {
    return parseText(text)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'A line on the control socket is not valid JSON', { cause })
  }
}
