import { isDeepStrictEqual } from 'node:util'
import { type ErrorCode, MeshError } from '../../../protocols/errors.ts'

/** A decoder of untrusted input, wrapped for the fuzzer. */
export interface Target {
  /** Names the protocol and the decoded structure. */
  readonly name: string
  /** Valid inputs. */
  seeds(): Uint8Array[]
  /** Returns whether the input was accepted. Throws if the decoder misbehaves. */
  play(bytes: Uint8Array): boolean
}

export interface Reading<T> {
  readonly name: string
  readonly read: (bytes: Uint8Array) => T
  /** The matching encoder, if any. Its output must decode to an equal value. */
  readonly write?: ((value: T) => Uint8Array) | undefined
  /** Selects the part of a value to compare. Defaults to the whole value. */
  readonly seen?: (value: T) => unknown
  /** Seed values. Use `inputs` if there is no `write`. */
  readonly values?: readonly T[]
  readonly inputs?: readonly Uint8Array[]
  /** Error codes that the decoder may throw. */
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
        // Pass a copy, because the result may alias it and the input must not change.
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

/** Thrown when a value changes in an encode-decode round trip. */
export class Unequal extends Error {
  constructor(first: unknown, again: unknown) {
    super('the value changed in an encode-decode round trip', { cause: { first, again } })
  }
}

/** Adapts a decoder to inputs that consist of a frame kind byte and a body. */
export function framed<T>(decode: (kind: number, body: Uint8Array) => T): (input: Uint8Array) => T {
  return (input) => decode(input[0] ?? 0, input.subarray(1))
}

/** Builds an input for `framed`. */
export function frame({ kind, body }: { kind: number; body: Uint8Array }): Uint8Array {
  return Buffer.concat([Uint8Array.of(kind), body])
}
