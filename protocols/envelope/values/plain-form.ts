/** Converts lazily decoded messages to plain objects. */

import { inspect } from 'node:util'
import { isDate, isNativeError } from 'node:util/types'
import { propertyOf } from '../../errors.ts'
import { containerOf, isAnyBytes } from '../bytes/realm.ts'
import { isBytes, Kind, MAX_WIRE_DEPTH, refuse, survey } from './kinds.ts'

/**
 * Key of the method that converts a received message to a plain object. Its attributes are lazy getters, which encoders
 * do not see, so it needs this conversion when it is sent or stored as data.
 */
export const PLAIN_FORM: unique symbol = Symbol('plain form')

/**
 * Fallback for data that an encoder rejected. Returns a copy in which received messages, values of other realms and
 * objects with `toJSON` are converted, or throws like `refuse` if there are none. Ordinary data never pays for this
 * traversal.
 */
export function plainForm(value: unknown, kinds: number, format: string, root?: string, useToJson = true): unknown {
  const form = new PlainForm(useToJson, isOutput ? [] : undefined)
  try {
    const plain = form.of(value)
    if (form.converted) return plain
  } catch {
    // The value is too deep or a getter threw. `refuse` reports that below.
  }
  return refuse(value, kinds, format, root)
}

/** True during `asOutput`. A flag spares every encoder a parameter, and ordinary output a search for errors. */
let isOutput = false

/**
 * Runs a synchronous function that encodes or copies a handler's output. Each `Error` in it becomes a plain object,
 * which every format can read.
 */
export function asOutput<T>(encode: () => T): T {
  const before = isOutput
  isOutput = true
  try {
    return encode()
  } finally {
    isOutput = before
  }
}

/** The stack and other properties are left out, because they may hold local paths or credentials. */
const ERROR_FIELDS = ['name', 'message', 'code', 'cause', 'errors']
const MAX_NESTED_ERRORS = 16

class PlainForm {
  converted = false
  readonly #useToJson: boolean
  /** The errors that contain the value. Undefined if errors are not converted. */
  readonly #outerErrors: readonly Error[] | undefined
  /** Copies by original. A copy is registered before it is filled, so cycles are preserved and rejected later. */
  readonly #forms = new Map<object, unknown>()
  #depth = 0

  constructor(useToJson: boolean, outerErrors?: readonly Error[]) {
    this.#outerErrors = outerErrors
    this.#useToJson = useToJson
  }

  of(value: unknown): unknown {
    if (typeof value !== 'object' || value === null) return value
    if (++this.#depth > MAX_WIRE_DEPTH) throw new RangeError('the value is nested too deeply')
    if (!this.#forms.has(value)) this.#forms.set(value, this.#convert(value))
    this.#depth--
    return this.#forms.get(value)
  }

  #convert(value: object): unknown {
    if (isBytes(value)) return value
    if (isAnyBytes(value)) return this.#begin(value, new Uint8Array(value.buffer, value.byteOffset, value.length))
    if (isDate(value)) return this.#begin(value, new Date(value.getTime()))
    if (PLAIN_FORM in value) return this.#replace(value, value[PLAIN_FORM] as () => unknown)
    if (this.#outerErrors !== undefined && (value instanceof Error || isNativeError(value))) {
      this.converted = true
      return plainError(value, this.#outerErrors)
    }
    return this.#useToJson && needsToJson(value) ? this.#replace(value, value.toJSON) : this.#copy(value)
  }

  #replace(value: object, method: () => unknown): unknown {
    let result: unknown
    try {
      result = method.call(value)
    } catch {
      // Left in place, so that the encoder reports its path.
      return value
    }
    this.converted = true
    return this.of(withoutMethod(result, method))
  }

  #copy(value: object): object {
    switch (containerOf(value)) {
      case 'Array': {
        const given = value as unknown[]
        const items: unknown[] = this.#begin(value, [])
        // Stop at the first hole. A sparse array can have billions, and is rejected later.
        for (let i = 0; i < given.length && i in given; i++) items.push(this.of(given[i]))
        items.length = given.length
        return items
      }
      case 'Map': {
        const map = this.#begin(value, new Map())
        for (const [key, item] of value as Map<unknown, unknown>) map.set(this.of(key), this.of(item))
        return map
      }
      case 'Set': {
        const set = this.#begin(value, new Set())
        for (const item of value as Set<unknown>) set.add(this.of(item))
        return set
      }
      case 'Object': {
        const members = this.#begin(value, Object.create(null))
        for (const [key, item] of Object.entries(value)) members[key] = this.of(item)
        return members
      }
      default:
        return value
    }
  }

  #begin<Form extends object>(value: object, form: Form): Form {
    if (prototypeOf(value) !== prototypeOf(form)) this.converted = true
    this.#forms.set(value, form)
    return form
  }
}

/** A `toJSON` method that returned `this` or `{ ...this }` must not be called again on its result. */
export function withoutMethod(result: unknown, method: () => unknown): unknown {
  if (Object(result).toJSON !== method) return result
  return Object.fromEntries(Object.entries(result as object).filter(([, item]) => item !== method))
}

/** The result can always be encoded. An error's own `toJSON` takes precedence, and the missing fields are added to it. */
export function plainError(error: Error, outer: readonly Error[]): unknown {
  if (outer.includes(error)) return '[Circular]'
  if (outer.length >= MAX_NESTED_ERRORS) return '[Truncated]'
  const form = new PlainForm(true, [...outer, error])
  let plain: Record<string, unknown> = {}
  try {
    const own = needsToJson(error) ? error.toJSON() : plain
    const json = form.of(own === error ? { ...error } : own)
    if (isEncodable(json)) {
      if (typeof json !== 'object' || json === null || containerOf(json) !== 'Object') return json
      plain = { ...json }
    }
  } catch {
    // The standard fields are enough.
  }
  for (const key of ERROR_FIELDS) {
    const field = key in plain ? undefined : propertyOf(error, key)
    if (field !== undefined) plain[key] = fieldForm(field, form)
  }
  return plain
}

/** A field that cannot be encoded, such as a `Response` given as the cause, becomes a short description. */
function fieldForm(field: unknown, form: PlainForm): unknown {
  if (typeof field === 'string') return field.toWellFormed()
  try {
    const plain = Array.isArray(field) ? field.map((item) => fieldForm(item, form)) : form.of(field)
    if (isEncodable(plain)) return plain
  } catch {
    // It is too deep, or a getter threw.
  }
  return inspect(field, { depth: -1, customInspect: false }).toWellFormed()
}

function isEncodable(value: unknown): boolean {
  return (survey(value) & (Kind.refused | Kind.loneSurrogate)) === 0
}

function prototypeOf(value: object): object {
  return Object.getPrototypeOf(value) ?? Object.prototype
}

/** `toJSON` applies only to values that the encoders reject, so a value's encoding never depends on its siblings. */
export function needsToJson(value: object): value is { toJSON(): unknown } {
  if (!('toJSON' in value) || typeof value.toJSON !== 'function' || ArrayBuffer.isView(value)) return false
  const container = containerOf(value)
  return container === undefined || (container === 'Object' && Object.keys(value).includes('toJSON'))
}
