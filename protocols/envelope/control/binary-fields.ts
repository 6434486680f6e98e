/**
 * Field types for control messages that are sequences of LEB128 varints and length-prefixed bytes. They mirror those of
 * `fields.ts`.
 */

import { ByteReader, ByteWriter } from '../bytes/bytes.ts'
import type { Codec } from './field-codecs.ts'
import type { Shape, Tagged } from './fields.ts'

export type { Infer, Shape, Tagged } from './fields.ts'

export interface BinaryField<T> {
  /** Throws `ERR_MALFORMED`. */
  read(input: ByteReader): T
  /** Does not validate. */
  write(out: ByteWriter, value: T): void
}

type Table = Readonly<Record<string, BinaryField<unknown>>>

const UNLIMITED = Number.MAX_SAFE_INTEGER

/** The codec of one message. Its decoder refuses bytes after the last field, unless they are `'ignored'`. */
export function codecOf<T>(field: BinaryField<T>, trailing: 'refused' | 'ignored' = 'refused'): Codec<T> {
  return {
    encode(value) {
      const out = new ByteWriter(64)
      field.write(out, value)
      return out.finish()
    },
    decode(body) {
      const input = new ByteReader(body)
      const value = field.read(input)
      if (trailing === 'refused') input.end()
      return value
    }
  }
}

// Single values

export function integer(min: number, max = UNLIMITED): BinaryField<number> {
  return { read: (input) => input.number(max, min), write: (out, value) => out.number(value) }
}

export const count = integer(0)
export const flag = indexed<boolean>([false, true])

/** A string of at most `maxBytes` in UTF-8. */
export function text(maxBytes: number): BinaryField<string> {
  return { read: (input) => input.text(maxBytes), write: (out, value) => out.text(value) }
}

/** Like `text`, but not empty. */
export function name(maxBytes: number): BinaryField<string> {
  return { read: (input) => input.text(maxBytes, 1), write: (out, value) => out.text(value) }
}

/** Decodes to a view of the input. */
export function bytes(max = UNLIMITED): BinaryField<Uint8Array> {
  return { read: (input) => input.bytes(max), write: (out, value) => out.bytes(value) }
}

/** One of `values`, written as its index. */
export function indexed<const T>(values: readonly T[]): BinaryField<T> {
  return {
    read: (input) => values[input.number(values.length - 1)]!,
    write: (out, value) => out.number(values.indexOf(value))
  }
}

// Containers

/** A count, and then the items. */
export function array<T>(item: BinaryField<T>, max = UNLIMITED): BinaryField<T[]> {
  return {
    read(input) {
      const values: T[] = []
      for (let left = input.number(max); left > 0; left--) values.push(item.read(input))
      return values
    },
    write(out, values) {
      out.number(values.length)
      for (const value of values) item.write(out, value)
    }
  }
}

/** An `array` whose type is read-only. */
export function list<T>(item: BinaryField<T>, max?: number): BinaryField<readonly T[]> {
  return array(item, max)
}

/** Items without a count, up to the end of the message. Those beyond `max` are neither written nor read. */
export function repeated<T>(item: BinaryField<T>, max = UNLIMITED): BinaryField<readonly T[]> {
  return {
    read(input) {
      const values: T[] = []
      while (!input.done && values.length < max) values.push(item.read(input))
      return values
    },
    write(out, values) {
      for (let at = 0; at < Math.min(values.length, max); at++) item.write(out, values[at]!)
    }
  }
}

export function pair<A, B>(first: BinaryField<A>, second: BinaryField<B>): BinaryField<readonly [A, B]> {
  return {
    read: (input) => [first.read(input), second.read(input)],
    write(out, value) {
      first.write(out, value[0])
      second.write(out, value[1])
    }
  }
}

/** The fields of an object, in the order of the table. */
export function struct<Fields extends Table>(table: Fields): BinaryField<Shape<Fields>> {
  const [names, fields] = [Object.keys(table), Object.values(table)]
  return {
    read(input) {
      const value: Record<string, unknown> = {}
      for (let at = 0; at < names.length; at++) value[names[at]!] = fields[at]!.read(input)
      return value as Shape<Fields>
    },
    write(out, value) {
      for (let at = 0; at < names.length; at++) fields[at]!.write(out, value[names[at]!])
    }
  }
}

/** The index of one of several objects, and then that object. It has its name in the table as its `kind`. */
export function variant<Objects extends Readonly<Record<string, BinaryField<object>>>>(
  objects: Objects
): BinaryField<Tagged<'kind', Objects>> {
  const kinds = indexed(Object.keys(objects))
  return {
    read(input) {
      const kind = kinds.read(input)
      return Object.assign(objects[kind]!.read(input), { kind }) as Tagged<'kind', Objects>
    },
    write(out, value) {
      kinds.write(out, value.kind as string)
      objects[value.kind]!.write(out, value)
    }
  }
}

// Modifiers

/** 0 for undefined, or 1 and then the value. */
export function optional<T>(field: BinaryField<T>): BinaryField<T | undefined> {
  return {
    read: (input) => (flag.read(input) ? field.read(input) : undefined),
    write: (out, value) => (value === undefined ? out.number(0) : field.write(out.number(1), value))
  }
}

/** Maps between the value of `field` and the value that the program uses. */
export function convert<Wire, T>(
  field: BinaryField<Wire>,
  by: { decode(wire: Wire): T; encode(value: T): Wire }
): BinaryField<T> {
  return { read: (input) => by.decode(field.read(input)), write: (out, value) => field.write(out, by.encode(value)) }
}
