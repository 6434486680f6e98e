/**
 * Encodes the error of a failed step, so that a later attempt can throw it again and take the same branch. An error is
 * stored as a MessagePack map of its fields, which the leader can show without restoring it.
 */

import { isDate, isMap, isNativeError, isPromise, isProxy, isSet } from 'node:util/types'
import { containerOf } from '../../../protocols/envelope/bytes/realm.ts'
import { DataCode } from '../../../protocols/envelope/header/outgoing.ts'
import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { isBytes } from '../../../protocols/envelope/values/kinds.ts'
import { needsToJson, withoutMethod } from '../../../protocols/envelope/values/plain-form.ts'
import { isTypedArray } from '../../../protocols/envelope/values/typed-arrays.ts'
import { MeshError, propertyOf, RemoteError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Value } from '../../../protocols/replicated-jobs/messages.ts'
import type { ErrorClass } from '../../messaging/step.ts'
import type { RestoredError } from '../core/run/ports.ts'
import { inheritedMembers } from './step-value.ts'

const MAX_BYTES = 32_768
const MAX_LEVELS = 16
/** A container keeps one entry for this many characters that a text at its level keeps. */
const CHARS_PER_ENTRY = 8

/** The key of a `Marker`. A field of this name is not stored, so data cannot pass for a marker. */
const MARKER = '\0class'

/** Says how to restore the map that holds it. */
interface Marker {
  readonly type: string
  /** The name of an error's own class. Some clients' errors differ in nothing else. */
  readonly subclass?: string
  /** The names of the classes between `subclass` and `type`. Clients give their errors the same names. */
  readonly bases?: readonly string[]
  /** The index of its class among the listed ones that have all those names, or -1. Absent if none has them. */
  readonly namesake?: number
  /** The fields and methods that were not stored. */
  readonly omitted?: readonly string[]
  /** The fields whose text, bytes or items were stored only in part. */
  readonly cut?: readonly string[]
  /** The fields of an error that were not own and enumerable. */
  readonly hidden?: readonly string[]
  /**
   * The registered symbols that were `true`. Libraries such as the AI SDK recognise their errors by them. It is null for
   * the type `Object`.
   */
  readonly brands?: readonly string[] | null
}

/** Subclasses come before their base classes. */
const CLASSES = new Map<string, new (...args: never[]) => Error>(
  Object.entries({
    RemoteError,
    MeshError,
    DOMException,
    AggregateError,
    EvalError,
    RangeError,
    ReferenceError,
    SyntaxError,
    TypeError,
    URIError,
    Error
  })
)

const RESPONSE_FIELDS = ['status', 'statusCode', 'statusText', 'ok', 'headers']
/** These are kept even if they are inherited or not enumerable, and they are the last to be cut. */
const ERROR_FIELDS = ['name', 'code', 'message', 'stack', 'cause', 'errors', 'status', 'statusCode', 'response']
/** Clients keep credentials in these copies of the request. */
const OMITTED_FIELDS = ['config', 'request', 'requestBodyValues', MARKER]
const GENERIC_TO_STRING = [Error.prototype.toString, Object.prototype.toString]
const OMITTED: unique symbol = Symbol('omitted')

type Fields = Record<string, unknown>

/** Stores any thrown value within `MAX_BYTES`. Never throws. */
export function encodeStepError(error: unknown, classes: readonly ErrorClass[] = []): Value {
  for (let chars = Number.POSITIVE_INFINITY; ; chars = Math.min(chars / 2, 2 * MAX_BYTES)) {
    const pruner = new Pruner(classes)
    const plain = pruner.copy(error, chars)
    if (pruner.isFull) continue
    const data = pack(plain === OMITTED ? toRemoteShape(error).message.slice(0, 1_000).toWellFormed() : plain)
    if (data.length <= MAX_BYTES) return { code: DataCode.messagepack, data }
  }
}

/** A replayed error, and what its handler has done with the classes that could not be restored. */
class ClassRecovery implements RestoredError {
  readonly classes: readonly ErrorClass[]
  readonly error: unknown
  lostClass: string | undefined
  lostField?: string
  isTested = false
  constructorReads = 0

  constructor(value: Value, classes: readonly ErrorClass[]) {
    this.classes = classes
    this.error = restoreWith(this, readDataCopy(value.data, 0, value.code))
  }

  get isExamined(): boolean {
    return this.isTested || this.constructorReads > 0
  }
}

/** Like `decodeStepError`, for a handler that has listed these classes. */
export function restoreStepError(value: Value, classes: readonly ErrorClass[]): RestoredError {
  return new ClassRecovery(value, classes)
}

/** Returns a new copy of the thrown value. Throws `ERR_MALFORMED` if `value` is not valid data. */
export function decodeStepError(value: Value): unknown {
  return restoreWith(undefined, readDataCopy(value.data, 0, value.code))
}

/**
 * Copies the plain data of a thrown value. Texts are cut at `chars` characters, and containers in proportion. A field
 * gets half of its object's `chars` and a list item an eighth, so an error's own primitive fields are cut last.
 */
class Pruner {
  /** A lower bound of the encoded size, which ends the work on a large value early. */
  #bytes = 0
  /** Counts the cuts of texts, bytes and lists that no marker has recorded yet. */
  #cuts = 0
  readonly #outer: object[] = []
  readonly #classes: readonly ErrorClass[]

  constructor(classes: readonly ErrorClass[]) {
    this.#classes = classes
  }

  get isFull(): boolean {
    return this.#bytes > MAX_BYTES
  }

  copy(value: unknown, chars: number): unknown {
    this.#bytes++
    if (this.isFull || typeof value === 'function' || typeof value === 'symbol') return OMITTED
    if (typeof value === 'string') return this.#cut(value, chars)
    if (typeof value === 'bigint') return value.toString(16).length <= chars ? value : OMITTED
    if (typeof value !== 'object' || value === null) return value
    if (chars < CHARS_PER_ENTRY || this.#outer.length >= MAX_LEVELS || this.#outer.includes(value)) return OMITTED
    this.#outer.push(value)
    try {
      return this.#copyObject(value, chars)
    } catch {
      // A proxy, an iterator or `toJSON` threw.
      return OMITTED
    } finally {
      this.#outer.pop()
    }
  }

  #cut(text: string, chars: number): string {
    this.#bytes += Math.min(text.length, chars)
    if (text.length > chars) this.#cuts++
    return this.isFull ? '' : text.slice(0, chars).toWellFormed()
  }

  #copyObject(value: object, chars: number): unknown {
    if (value instanceof Error || isNativeError(value)) return this.#copyError(value, chars)
    if (isDate(value)) return Number.isNaN(value.getTime()) ? OMITTED : new Date(value.getTime())
    if (isBytes(value)) {
      const bytes = value.subarray(0, Math.min(chars, MAX_BYTES))
      this.#bytes += bytes.length
      if (bytes.length < value.length) this.#cuts++
      return Buffer.isBuffer(value) ? { [MARKER]: { type: 'Buffer' }, bytes } : bytes
    }
    if (isTypedArray(value)) {
      if (value.byteLength > chars) return OMITTED
      this.#bytes += value.byteLength
      return value
    }
    if (Array.isArray(value)) return this.#copyItems(value, chars)
    if (isSet(value)) return new Set(this.#copyItems(value, chars))
    if (isMap(value)) return new Map(this.#copyItems(value, chars).filter(Array.isArray) as [unknown, unknown][])
    if (containerOf(value) === 'Object') return this.#copyFields(value, Object.keys(value), chars)
    if (this.#classes.some(({ prototype }) => Object.prototype.isPrototypeOf.call(prototype, value)))
      return this.#copyError(value, chars, 'Object')
    return this.#withClass(this.#copyInstance(value, chars), value, chars)
  }

  /** Other instances are left out, because clients and sockets hold credentials. */
  #copyInstance(value: object, chars: number): unknown {
    const type = Reflect.get(value, Symbol.toStringTag)
    if (type === 'Headers') {
      const headers = Object.fromEntries(value as Headers)
      return { ...this.#copyFields(headers, Object.keys(headers), chars), [MARKER]: { type } }
    }
    if ('headers' in value && ('status' in value || 'statusCode' in value)) {
      const fields = this.#copyFields(value, RESPONSE_FIELDS, chars)
      return type === 'Response' ? { ...fields, [MARKER]: { type } } : fields
    }
    if (needsToJson(value)) return this.copy(withoutMethod(value.toJSON(), value.toJSON), chars)
    const isThrown = this.#outer.length === 1
    return isThrown ? this.#copyFields(value, [...ERROR_FIELDS, ...Object.keys(value)], chars) : OMITTED
  }

  /** Notes what the plain copy of an instance lacks. */
  #withClass(copy: unknown, value: object, chars: number): unknown {
    if (typeof copy !== 'object' || copy === null || Object.getPrototypeOf(copy) !== null) return copy
    return { ...copy, [MARKER]: { ...this.#classOf(value, copy as Fields, 'Object', chars), brands: null } }
  }

  #classOf(value: object, fields: Fields, type: string, chars: number): Fields {
    const own = Object.getOwnPropertyNames(value).filter((key) => key !== MARKER && propertyOf(value, key))
    const builtIn: object = (CLASSES.get(type) ?? Object).prototype
    const inherited = inheritedMembers(value)
      .keys()
      .filter((key) => (key === 'toString' ? value.toString !== builtIn.toString : !(key in builtIn)))
    const omitted = [...own, ...inherited].filter((key) => !(key in fields))
    const subclass = this.#cut(String(propertyOf(value.constructor, 'name') ?? type), chars / 2)
    const prototype = Object.getPrototypeOf(value)
    const namesakes = namedLike(lineOf(prototype), this.#classes)
    return {
      ...(fields[MARKER] as Marker | undefined),
      type,
      subclass,
      ...(omitted.length > 0 && { omitted: this.#copyItems(omitted, chars) }),
      ...(namesakes.length > 0 && { namesake: namesakes.indexOf(prototype) }),
      ...(subclass !== type && { bases: this.#copyItems(lineOf(prototype).slice(1), chars) })
    }
  }

  #copyError(error: object, chars: number, otherwise = 'Error'): Fields {
    const own = Object.keys(error)
    const fields = this.#copyFields(error, [...ERROR_FIELDS, ...own, ...hiddenFieldsOf(error)], chars)
    const [type = otherwise] = CLASSES.entries().find(([, base]) => error instanceof base) ?? []
    const enumerable = new Set(own.map((key) => key.toWellFormed()))
    const hidden = Object.keys(fields).filter((key) => key !== MARKER && !enumerable.has(key))

    const brands = Object.getOwnPropertySymbols(error)
      .filter((symbol) => Object.getOwnPropertyDescriptor(error, symbol)?.value === true)
      .flatMap((symbol) => Symbol.keyFor(symbol) ?? [])
    return {
      ...fields,
      [MARKER]: {
        ...this.#classOf(error, fields, type, chars),
        hidden,
        brands: type === 'Object' ? null : this.#copyItems(brands, chars)
      }
    }
  }

  #copyItems(items: Iterable<unknown>, chars: number): unknown[] {
    const copies: unknown[] = []
    for (const item of items) {
      const isFull = this.isFull || copies.length >= chars / CHARS_PER_ENTRY
      const copy = isFull ? OMITTED : this.copy(item, chars / 8)
      if (copy === OMITTED) this.#cuts++
      if (isFull) break
      copies.push(copy === OMITTED ? undefined : copy)
    }
    return copies
  }

  /** The copy has a marker if it lacks anything. */
  #copyFields(value: object, keys: readonly string[], chars: number): Fields {
    const entries = [...new Set(keys)]
      .filter((key) => key.length <= chars && !OMITTED_FIELDS.includes(key))
      .map((key): [string, unknown] => [key, propertyOf(value, key)])
      .filter(([key, field]) => field !== undefined || Object.hasOwn(value, key))
    const maxEntries = chars / CHARS_PER_ENTRY
    if (entries.length > maxEntries) entries.sort((a, b) => rankOf(...a) - rankOf(...b))
    // Without a prototype, `__proto__` is an ordinary key.
    const fields: Fields = Object.create(null)
    const cut: string[] = []
    const cuts = this.#cuts
    for (const [key, field] of entries.slice(0, maxEntries)) {
      const copy = this.copy(field, chars / 2)
      if (copy !== OMITTED) fields[this.#cut(key, chars)] = copy
      if (this.#cuts > cuts && key !== 'stack') cut.push(key)
      this.#cuts = cuts
    }
    const omitted = Object.keys(value).filter((key) => key !== MARKER && !(key in fields) && propertyOf(value, key))
    if (omitted.length + cut.length > 0)
      fields[MARKER] = { type: 'Object', brands: null, omitted: this.#copyItems(omitted, chars), cut }
    return fields
  }
}

/**
 * The getters and own fields that hold a primitive or a list. Clients hide other objects because they hold credentials.
 */
function hiddenFieldsOf(error: object): string[] {
  const getters = inheritedMembers(error)
    .entries()
    .flatMap(([key, { get }]) => (get === undefined ? [] : [key]))
  return [...Object.getOwnPropertyNames(error), ...getters].filter((key) => {
    const field = propertyOf(error, key)
    if (isPromise(field)) field.catch(() => {})
    return typeof field !== 'object' || (!isProxy(field) && Array.isArray(field))
  })
}

/** The order in which fields are kept if not all fit: the usual ones, numbers and flags, texts, and objects. */
function rankOf(key: string, field: unknown): number {
  if (ERROR_FIELDS.includes(key)) return 0
  return typeof field === 'object' && field !== null ? 3 : typeof field === 'string' ? 2 : 1
}

function restoreWith(recovery: ClassRecovery | undefined, data: unknown): unknown {
  if (typeof data !== 'object' || data === null) return data
  const restore = (part: unknown): unknown => restoreWith(recovery, part)
  if (Array.isArray(data)) return data.map(restore)
  if (data instanceof Set) return new Set(Array.from(data, restore))
  if (data instanceof Map) return new Map(Array.from(data, ([key, item]) => [restore(key), restore(item)]))
  if (containerOf(data) !== 'Object') return data
  const { [MARKER]: marker, ...stored } = data as Fields
  const fields = Object.fromEntries(Object.entries(stored).map(([key, field]) => [key, restore(field)]))
  try {
    return marker === undefined ? fields : instanceOf(marker as Marker, fields, recovery)
  } catch {
    // The constructor rejects the fields, as `Response` does for status 0. They are still enough to branch on.
    return fields
  }
}

/** The names of an error's classes that are not built in, from its own class upwards. */
function lineOf(prototype: object | null): string[] {
  const names: string[] = []
  for (let at = prototype; at !== null && names.length < MAX_LEVELS; at = Object.getPrototypeOf(at)) {
    const name = String(propertyOf(at.constructor, 'name'))
    if (name === 'Error' || name === 'Object' || CLASSES.get(name)?.prototype === at) break
    if (Object.hasOwn(at, 'constructor') && !isProxy(at)) names.push(name)
  }
  return names
}

/** The prototypes of the classes whose first `levels` names are these. */
function namedLike(line: readonly string[], classes: readonly ErrorClass[] = [], levels = MAX_LEVELS): object[] {
  const prototypes = new Set(classes.map(({ prototype }) => prototype))
  return [...prototypes].filter((prototype) => String(lineOf(prototype).slice(0, levels)) === String(line))
}

/** An error whose own class is not listed gets a stand-in for it, below its nearest listed or built-in class. */
function prototypeOf({ type, subclass = type, bases, namesake }: Marker, recovery: ClassRecovery | undefined): object {
  const builtIn = (type === 'Object' ? Object : (CLASSES.get(type) ?? Error)) as ErrorConstructor
  if (subclass === type) return builtIn.prototype
  const line = [subclass, ...(bases ?? [])].slice(0, MAX_LEVELS)
  const listed = line.map((_, from) => {
    const matches = namedLike(line.slice(from), recovery?.classes, bases ? MAX_LEVELS : 1)
    if (from === 0 && typeof namesake === 'number') return matches[namesake]
    return matches.length === 1 ? matches[0] : undefined
  })
  if (listed[0] !== undefined) return listed[0]
  const nearest = listed.findIndex((prototype) => prototype !== undefined)
  const base = listed[nearest] ?? builtIn.prototype
  const getPrototypeOf = (): object => {
    recovery!.isTested = true
    return base
  }
  const standIn = (parent: object, value: string): object =>
    Object.setPrototypeOf(Object.defineProperty(class extends builtIn {}, 'name', { value }).prototype, parent)
  if (recovery !== undefined) recovery.lostClass ??= subclass
  // `instanceof` walks the chain of prototypes, and so passes this proxy.
  const watched = recovery === undefined ? base : new Proxy(Object.create(base), { getPrototypeOf })
  const prototype = line.slice(0, nearest < 0 ? undefined : nearest).reduceRight(standIn, watched)
  return recovery === undefined ? prototype : watchConstructor(prototype, recovery)
}

/** Code that reads `constructor` for anything but its name, which is restored, may be comparing it with a class. */
function watchConstructor(prototype: object, recovery: ClassRecovery): object {
  const counted = (target: object, watched: string, change: number): object =>
    new Proxy(target, {
      get(_, key, receiver) {
        if (key === watched) recovery.constructorReads = Math.max(0, recovery.constructorReads + change)
        return Reflect.get(target, key, receiver)
      }
    })
  const value = counted(prototype.constructor, 'name', -1)
  return counted(
    Object.create(prototype, { constructor: { value, writable: true, configurable: true } }),
    'constructor',
    1
  )
}

function watchOmitted(error: Error, key: string, recovery: ClassRecovery): void {
  const generic = key === 'toString' ? GENERIC_TO_STRING.find((method) => method === error.toString) : undefined
  // `JSON.stringify()` reads `toJSON`, which is no test.
  if ((generic || !(key in error)) && !ERROR_FIELDS.includes(key) && key !== 'toJSON')
    watch(error, key, generic, recovery)
}

/** Reading the field may decide a branch. Zod's `instanceof` reads one. */
function watch(error: Error, key: string, stored: unknown, recovery: ClassRecovery): void {
  const get = (): unknown => {
    Object.assign(recovery, { isTested: true, lostField: key })
    return stored
  }
  const set = (value: unknown): unknown =>
    Object.defineProperty(error, key, { value, writable: true, enumerable: true })
  recovery.lostClass ??= error.constructor.name
  Object.defineProperty(error, key, { get, set, configurable: true })
}

function instanceOf(marker: Marker, fields: Fields, recovery: ClassRecovery | undefined): unknown {
  const { type, hidden = [], brands } = marker
  if (type === 'Object' && recovery === undefined) return fields
  if (type === 'Buffer') return fields['bytes'] instanceof Uint8Array ? Buffer.from(fields['bytes']) : fields
  if (type === 'Headers') return new Headers(fields as Record<string, string>)
  if (type === 'Response') return new Response(null, fields)
  // The constructors are bypassed, because those of the mesh derive fields that are stored.
  const error: Error =
    type === 'DOMException'
      ? new DOMException(String(fields['message']), String(fields['name']))
      : Object.setPrototypeOf(type === 'Object' ? {} : new Error(), prototypeOf(marker, recovery))
  delete error.stack
  for (const [key, value] of Object.entries(fields)) {
    Object.defineProperty(error, key, { value, enumerable: !hidden.includes(key), writable: true, configurable: true })
  }
  if (recovery !== undefined) for (const key of marker.omitted ?? []) watchOmitted(error, key, recovery)
  if (recovery !== undefined) for (const key of marker.cut ?? []) watch(error, key, fields[key], recovery)
  for (const brand of brands ?? []) Reflect.set(error, Symbol.for(brand), true)
  return error
}
