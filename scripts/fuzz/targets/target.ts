import { isDeepStrictEqual } from 'node:util'
import { type ErrorCode, MeshError } from '../../../protocols/errors.ts'

/** A decoder of untrusted input, wrapped for the fuzzer. */
export interface Target {
  /** The protocol, and what of it is read. */
  readonly name: string
  /** Inputs that are valid. */
  seeds(): Uint8Array[]
  /** Whether the input was taken. Throws where the decoder does what it must not. */
  play(bytes: Uint8Array): boolean
}

export interface Reading<T> {
  readonly name: string
  readonly read: (bytes: Uint8Array) => T
  /** What it writes of a value is read as an equal one. Left out where nobody writes it. */
  readonly write?: ((value: T) => Uint8Array) | undefined
  /** What of a value must be equal, where that is not all of it. */
  readonly seen?: (value: T) => unknown
  /** Values to begin with, or inputs where there is no `write`. */
  readonly values?: readonly T[]
  readonly inputs?: readonly Uint8Array[]
  /** What the decoder may refuse with. */
  readonly codes?: readonly ErrorCode[]
}

const REFUSALS: readonly ErrorCode[] = ['ERR_MALFORMED', 'ERR_PROTOCOL']

export function target<T>(reading: Reading<T>): Target {
  const { name, read, write, seen = (value) => value, values = [], inputs = [], codes = REFUSALS } = reading
  return {
    name,
    seeds: () => [...inputs, ...values.map((value) => write!(value))],
    play(bytes) {
      let value: T
      try {
        // A copy: what is read may be views of it, and the input is to stay as it is.
        value = read(new Uint8Array(bytes))
      } catch (error) {
        if (error instanceof MeshError && codes.includes(error.code as ErrorCode)) return false
        throw error
      }
      if (write !== undefined) {
        const again = read(new Uint8Array(write(value)))
        if (!isDeepStrictEqual(seen(again), seen(value))) throw new Unequal(seen(value), seen(again))
      }
      return true
    }
  }
}

/** What was read, written and read again is not what it was. */
export class Unequal extends Error {
  constructor(first: unknown, again: unknown) {
    super('what was written again is read as another value', { cause: { first, again } })
  }
}

/** Of an input whose first byte is the kind of a frame, and the rest its body. */
export function framed<T>(decode: (kind: number, body: Uint8Array) => T): (input: Uint8Array) => T {
  return (input) => decode(input[0] ?? 0, input.subarray(1))
}

/** Such an input. */
export function frame({ kind, body }: { kind: number; body: Uint8Array }): Uint8Array {
  return Buffer.concat([Uint8Array.of(kind), body])
}
