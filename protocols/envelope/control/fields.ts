/**
 * Field types for control messages in MessagePack or JSON. A message is a table of fields, from which its encoder, its
 * decoder and its TypeScript type follow. `binary-fields.ts` has the same for messages made of varints.
 */

import { MeshError } from '../../errors.ts'

/** Converts between a value and its form in MessagePack or JSON. */
export interface Field<T> {
  /** Validates a value from a peer. Throws `ERR_MALFORMED`. */
  decode(value: unknown): T
  /** Does not validate. */
  encode(value: T): unknown
}

export type Table = Readonly<Record<string, Field<unknown>>>

/** The type of the values of a field, binary or not. */
export type Infer<F> = F extends { decode(value: unknown): infer T } | { read(input: never): infer T } ? T : never

/** The type of the values of a `struct` or a `tuple`. */
export type Shape<Fields> = { -readonly [Name in keyof Fields]: Infer<Fields[Name]> }

/** The type of the values of a `map`. A field that accepts undefined may be absent. */
export type MapShape<Fields> = Flat<
  { [Name in keyof Fields as undefined extends Infer<Fields[Name]> ? never : Name]: Infer<Fields[Name]> } & {
    [Name in keyof Fields as undefined extends Infer<Fields[Name]> ? Name : never]?: Infer<Fields[Name]>
  }
>

/** The union of several messages, each with its name in the property `Tag`. */
export type Tagged<Tag extends string, Messages> = {
  [Name in keyof Messages]: Flat<Record<Tag, Name> & Infer<Messages[Name]>>
}[keyof Messages]

type Flat<T> = { [Name in keyof T]: T[Name] }

const UNLIMITED = Number.POSITIVE_INFINITY
/** A peer chooses the keys of a `record`, so an error message cuts the path. */
const MAX_PATH_CHARS = 64

/** Collects the path to the invalid field on its way up to `parse`. */
class FieldError extends MeshError {
  readonly path: (string | number)[] = []

  constructor(expected: string) {
    super('ERR_MALFORMED', `expected ${expected}`)
  }
}

/** The error for a check that a codec makes itself. */
export function malformed(subject: string, expected: string): MeshError {
  return new MeshError('ERR_MALFORMED', `Invalid ${subject}: expected ${expected}.`)
}

/** Decodes a whole message, which `subject` names. Throws `ERR_MALFORMED` with the path of the invalid field. */
export function parse<T>(field: Field<T>, value: unknown, subject: string): T {
  try {
    return field.decode(value)
  } catch (error) {
    if (!(error instanceof FieldError)) throw error
    const path = error.path.join('.').slice(0, MAX_PATH_CHARS) || '$'
    const message = `Invalid ${subject}: ${error.message} at ${JSON.stringify(path)}.`
    throw new MeshError('ERR_MALFORMED', message, { details: { path } })
  }
}

function decodeAt<T>(key: string | number, field: Field<T>, value: unknown): T {
  try {
    return field.decode(value)
  } catch (error) {
    if (error instanceof FieldError) error.path.unshift(key)
    throw error
  }
}

function identity(value: unknown): unknown {
  return value
}

// Single values

/** Any value that passes `test`. */
export function satisfying<T>(expected: string, test: (value: unknown) => boolean): Field<T> {
  return {
    decode(value) {
      if (!test(value)) throw new FieldError(expected)
      return value as T
    },
    encode: identity
  }
}

/** A value that its reader validates, or that needs no validation. */
export function unchecked<T = unknown>(): Field<T> {
  return { decode: identity as (value: unknown) => T, encode: identity }
}

export function integer(min: number, max = Number.MAX_SAFE_INTEGER): Field<number> {
  return {
    // The most common field saves the call that `satisfying` would add.
    decode(value) {
      if (typeof value === 'number' && Number.isSafeInteger(value) && value >= min && value <= max) return value
      throw new FieldError(`an integer from ${min} to ${max}`)
    },
    encode: identity
  }
}

/** A finite number. */
export function number(min: number, max = Number.MAX_VALUE): Field<number> {
  return satisfying(`a number from ${min} to ${max}`, (n) => typeof n === 'number' && n >= min && n <= max)
}

export const count = integer(0)
export const flag = satisfying<boolean>('true or false', (value) => typeof value === 'boolean')
export const string = satisfying<string>('a string', (value) => typeof value === 'string')

/** A string of at most `maxBytes` in UTF-8. */
export function text(maxBytes: number): Field<string> {
  const fits = (value: string) => value.length * 3 <= maxBytes || Buffer.byteLength(value) <= maxBytes
  return satisfying(`a string of at most ${maxBytes} bytes`, (value) => typeof value === 'string' && fits(value))
}

/** Like `text`, but not empty. */
export function name(maxBytes: number): Field<string> {
  return refine(text(maxBytes), 'a string that is not empty', (value) => value !== '')
}

/** A string whose limits are in UTF-16 units. */
export function chars(max: number, min = 0): Field<string> {
  return refine(string, `${min} to ${max} characters`, ({ length }) => length >= min && length <= max)
}

export function matching(pattern: RegExp): Field<string> {
  return refine(string, `a string that matches ${pattern}`, (value) => pattern.test(value))
}

/** Decodes to a view of the input. */
export function bytes(max = UNLIMITED, min = 0): Field<Uint8Array> {
  const test = (value: unknown) => value instanceof Uint8Array && value.length >= min && value.length <= max
  return satisfying(`${min} to ${max} bytes`, test)
}

/** Like `bytes`, for a value that outlives its frame. */
export function copiedBytes(max: number, min = 0): Field<Uint8Array> {
  return normalize(bytes(max, min), (view): Uint8Array => new Uint8Array(view))
}

/** One of `values`, written as itself. */
export function oneOf<const T>(values: readonly T[]): Field<T> {
  return satisfying(`one of ${JSON.stringify(values)}`, (value) => values.includes(value as T))
}

/** One of `values`, written as its index. */
export function indexed<const T>(values: readonly T[]): Field<T> {
  return convert(integer(0, values.length - 1), { decode: (at) => values[at]!, encode: (one) => values.indexOf(one) })
}

// Containers

export function array<T>(item: Field<T>, max = UNLIMITED, min = 0): Field<T[]> {
  return {
    decode: (value) => itemsOf(value, min, max).map((one, at) => decodeAt(at, item, one)),
    encode: (values) => values.map((one) => item.encode(one))
  }
}

/** An `array` whose type is read-only. */
export function list<T>(item: Field<T>, max?: number, min?: number): Field<readonly T[]> {
  return array(item, max, min)
}

/** An array of exactly these fields. */
export function tuple<Fields extends Field<unknown>[]>(...fields: Fields): Field<Readonly<Shape<Fields>>> {
  const { length } = fields
  return {
    decode: (value) => itemsOf(value, length, length).map((one, at) => decodeAt(at, fields[at]!, one)) as Shape<Fields>,
    encode: (values) => fields.map((field, at) => field.encode(values[at]))
  }
}

/** An object that is written as an array of exactly these fields, in the order of the table. */
export function struct<Fields extends Table>(table: Fields): Field<Shape<Fields>> {
  const [names, fields] = [Object.keys(table), Object.values(table)]
  return {
    decode(value) {
      const items = itemsOf(value, names.length, names.length)
      const decoded: Record<string, unknown> = {}
      for (let at = 0; at < names.length; at++) decoded[names[at]!] = decodeAt(names[at]!, fields[at]!, items[at])
      return decoded as Shape<Fields>
    },
    encode(value) {
      const items = new Array<unknown>(names.length)
      for (let at = 0; at < names.length; at++) items[at] = fields[at]!.encode(value[names[at]!])
      return items
    }
  }
}

/** An object that is written as a map. Unknown members are dropped. */
export function map<Fields extends Table>(table: Fields): Field<MapShape<Fields>> {
  const [names, fields] = [Object.keys(table), Object.values(table)]
  return {
    decode(value) {
      const members = membersOf(value)
      const decoded: Record<string, unknown> = {}
      for (let at = 0; at < names.length; at++) {
        const member = decodeAt(names[at]!, fields[at]!, members[names[at]!])
        if (member !== undefined) decoded[names[at]!] = member
      }
      return decoded as MapShape<Fields>
    },
    encode(value: Record<string, unknown>) {
      const entries = names.map((key, at) => [key, fields[at]!.encode(value[key])])
      return Object.fromEntries(entries.filter(([, member]) => member !== undefined))
    }
  }
}

/** A map with any keys. */
export function record<T>(member: Field<T>, max = UNLIMITED): Field<Record<string, T>> {
  return {
    decode(value) {
      const entries = ArrayBuffer.isView(value) ? undefined : Object.entries(membersOf(value))
      if (entries === undefined || entries.length > max) throw new FieldError(`a map of at most ${max} members`)
      return Object.fromEntries(entries.map(([key, one]) => [key, decodeAt(key, member, one)]))
    },
    encode: (value) => Object.fromEntries(Object.entries(value).map(([key, one]) => [key, member.encode(one)]))
  }
}

/** One of several maps, whose member `tag` names it. */
export function variant<Tag extends string, Maps extends Readonly<Record<string, Field<object>>>>(
  tag: Tag,
  maps: Maps
): Field<Tagged<Tag, Maps>> {
  const names = oneOf(Object.keys(maps))
  return {
    decode(value) {
      const chosen = decodeAt(tag, names, membersOf(value)[tag])
      return { [tag]: chosen, ...maps[chosen]!.decode(value) } as Tagged<Tag, Maps>
    },
    encode(value: Record<string, unknown>) {
      return { [tag]: value[tag], ...(maps[value[tag] as string]!.encode(value) as object) }
    }
  }
}

function itemsOf(value: unknown, min: number, max: number): readonly unknown[] {
  if (Array.isArray(value) && value.length >= min && value.length <= max) return value
  throw new FieldError(min === max ? `an array of ${min} items` : `an array of ${min} to ${max} items`)
}

function membersOf(value: unknown): Record<string, unknown> {
  if (typeof value !== 'object' || value === null) throw new FieldError('a map')
  return value as Record<string, unknown>
}

// Modifiers

/** A field of a `map` that may be absent. */
export function optional<T>(field: Field<T>): Field<T | undefined> {
  return orAbsent(field, undefined, undefined)
}

/** A field of a `struct` that is written as nil if it is undefined. */
export function orNil<T>(field: Field<T>): Field<T | undefined> {
  return orAbsent(field, undefined, null)
}

export function nullable<T>(field: Field<T>): Field<T | null> {
  return orAbsent(field, null, null)
}

function orAbsent<T, Absent>(field: Field<T>, absent: Absent, written: null | undefined): Field<T | Absent> {
  return {
    decode: (value) => (value === written ? absent : field.decode(value)),
    encode: (value) => (value === undefined || value === null ? written : field.encode(value as T))
  }
}

/** Like `optional`, but an invalid value counts as absent, so `decode` does not throw. */
export function lenient<T>(field: Field<T>): Field<T | undefined> {
  const strict = optional(field)
  return {
    decode(value) {
      try {
        return strict.decode(value)
      } catch (error) {
        if (error instanceof FieldError) return undefined
        throw error
      }
    },
    encode: strict.encode
  }
}

/** Adds a condition on the decoded value. */
export function refine<T>(field: Field<T>, expected: string, test: (value: T) => boolean): Field<T> {
  return normalize(field, (value) => {
    if (!test(value)) throw new FieldError(expected)
    return value
  })
}

/** Adjusts the decoded value, for example by cutting it or by supplying a default. */
export function normalize<T, Result extends T>(field: Field<T>, adjust: (value: T) => Result): Field<Result> {
  return { decode: (value) => adjust(field.decode(value)), encode: field.encode }
}

/** Validates a map but leaves it as it is, with its unknown members. */
export function passthrough<T>(field: Field<T>): Field<T> {
  return {
    decode(value) {
      field.decode(value)
      return value as T
    },
    encode: identity
  }
}

/** Maps between the value of `field` and the value that the program uses. */
export function convert<Wire, T>(field: Field<Wire>, by: { decode(wire: Wire): T; encode(value: T): Wire }): Field<T> {
  return { decode: (value) => by.decode(field.decode(value)), encode: (value) => field.encode(by.encode(value)) }
}
