import { CONTROL_LIMIT, checkTerm } from '../envelope/decoded-size/check.ts'
import type { TermInput } from '../envelope/erlang-term/input.ts'
import { readTerm } from '../envelope/erlang-term/term-reader.ts'
import type { Term } from '../envelope/erlang-term/terms.ts'

/** Reads a term that is not message data, such as a trace token. Throws `ERR_MALFORMED` or `ERR_MESSAGE_TOO_LARGE`. */
export function readControlTerm(input: TermInput): Term {
  checkTerm(input, CONTROL_LIMIT)
  return readTerm(input)
}
