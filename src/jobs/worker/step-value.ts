/**
 * Encodes the value of a step. The step has had its effect, so this accepts more than a message does. The stored bytes
 * are still ordinary message data.
 */

import { Stream } from 'node:stream'
import { isDate, isMap, isNativeError, isPromise, isSet, isUint8Array } from 'node:util/types'
import { containerOf } from '../../../protocols/envelope/bytes/realm.ts'
import { readDataCopy } from '../../../protocols/envelope/header/read-data.ts'
import { describeRefused, isBytes, Kind, MAX_DEPTH, stepTo, survey } from '../../../protocols/envelope/values/kinds.ts'
import { needsToJson, PLAIN_FORM, plainError, withoutMethod } from '../../../protocols/envelope/values/plain-form.ts'
import { isTypedArray } from '../../../protocols/envelope/values/typed-arrays.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Value } from '../../../protocols/replicated-jobs/messages.ts'
import { encodeValue } from '../values.ts'

const MAX_BYTE_TYPES = 32_000
/** The conversion may visit this many values even under a low size limit, because it discards some of them. */
const MIN_VISITS = 1_000_000
/** Beyond this many calls within their own values, getters count as endless even if no path is too deep. */
const MAX_RECURSIVE_CALLS = 100_000

/**
 * Throws `ERR_UNREPRESENTABLE` or `ERR_MESSAGE_TOO_LARGE`.
 *
 * `byteTypes` has a `B` for each Buffer and a `U` for each plain Uint8Array, in traversal order. Its last character
 * also stands for all later arrays. It is undefined without a Buffer. Message data itself preserves an ArrayBuffer.
 */
export function encodeStepValue(
  value: unknown,
  what: string,
  messageBytes: number
): { value: Value; byteTypes: string | undefined } {
  const kinds = survey(value)
  const isPlain = (kinds & (Kind.refused | Kind.loneSurrogate)) === 0 && !isAsyncIterable(value)
  const plain = isPlain ? value : storedForm(value, what, messageBytes)
  return {
    value: encodeValue(plain, what, messageBytes),
    byteTypes: isPlain && (kinds & Kind.bytes) === 0 ? undefined : byteTypesOf(plain)
  }
}

/** The result shares no memory with `value`. Throws `ERR_MALFORMED`. */
export function decodeStepValue(value: Value, byteTypes: string | undefined): unknown {
  const data = readDataCopy(value.data, 0, value.code)
  if (byteTypes === undefined) return data
  let index = 0
  forEachBytes(data, (bytes) => {
    // Changing the array in place spares rebuilding the Maps and Sets that hold it.
    if ((byteTypes[index++] ?? byteTypes.at(-1)) === 'B') Object.setPrototypeOf(bytes, Buffer.prototype)
  })
  return data
}

function byteTypesOf(plain: unknown): string | undefined {
  const types: string[] = []
  forEachBytes(plain, (bytes) => types.push(Buffer.isBuffer(bytes) ? 'B' : 'U'))
  if (!types.includes('B')) return undefined
  while (types.at(-1) === types.at(-2)) types.pop()
  // Beyond the limit every array returns as a Buffer, which is a Uint8Array too.
  if (types.length > MAX_BYTE_TYPES) types.splice(MAX_BYTE_TYPES - 1, types.length, 'B')
  return types.join('')
}

function forEachBytes(data: unknown, visit: (bytes: Uint8Array) => void): void {
  if (typeof data !== 'object' || data === null) return
  if (ArrayBuffer.isView(data)) {
    if (isBytes(data)) visit(data)
    return
  }
  const isCollection = Array.isArray(data) || data instanceof Map || data instanceof Set
  for (const part of isCollection ? data : Object.values(data)) forEachBytes(part, visit)
}

function storedForm(value: unknown, what: string, messageBytes: number): unknown {
  try {
    return new StoredForm(what, Math.max(messageBytes, MIN_VISITS)).part('', () => value, 'plain')
  } catch (error) {
    if (!(error instanceof Refusal)) throw error
    const { reason, path, remedy } = error
    throw new MeshError('ERR_UNREPRESENTABLE', `MessagePack cannot carry ${reason} at ${path}. ${remedy}`, {
      details: { path, format: 'MessagePack' }
    })
  }
}

/** Thrown for a part that cannot be stored. Most are caught again, so it has no stack trace. */
class Refusal {
  readonly reason: string
  readonly path: string
  readonly remedy: string

  constructor(reason: string, path: string, remedy: string) {
    this.reason = reason
    this.path = path
    this.remedy = remedy
  }
}

const TOO_DEEP = `more than ${MAX_DEPTH} levels`
const RETURN_FIELDS = 'Return only the data that the job needs, in plain fields or through toJSON().'
const READ_FIRST = 'Read its content inside the step, as in `await response.json()`, and return that.'

/**
 * Where a value is. Within a class `instance`, functions and unstorable `_` fields are left out. Within such a field
 * (`internal`) nothing is, so that a parser table or a client is dropped as a whole and not stored in pieces.
 */
type Scope = 'plain' | 'instance' | 'internal'

/** Copies a value into message data. */
class StoredForm {
  readonly #what: string
  #visitsLeft: number
  readonly #path: (string | number)[] = []
  readonly #outerObjects = new Set<object>()
  /** The getters whose values are being copied, and those that were found to make new instances without end. */
  readonly #outerGetters: string[] = []
  readonly #endlessGetters = new Set<string>()
  #recursiveCalls = 0

  constructor(what: string, maxVisits: number) {
    this.#what = what
    this.#visitsLeft = maxVisits
  }

  /** Reads and copies the part at a path segment or an index. Throws a `Refusal` or `ERR_MESSAGE_TOO_LARGE`. */
  part(segment: string | number, read: () => unknown, scope: Scope): unknown {
    this.#path.push(segment)
    try {
      this.#visitsLeft--
      if (this.#visitsLeft >= 0) return this.#copy(read(), scope)
    } catch (error) {
      if (error instanceof Refusal || this.#visitsLeft < 0) throw error
      throw this.#refusal('a value that throws when it is read')
    } finally {
      this.#path.pop()
    }
    const summary = `The ${this.#what} has more parts than fit in limits.messageBytes.`
    throw new MeshError('ERR_MESSAGE_TOO_LARGE', `${summary} Store it elsewhere, and pass a reference.`)
  }

  #copy(value: unknown, scope: Scope): unknown {
    if (typeof value === 'string') return value.toWellFormed()
    if (isCode(value)) {
      if (scope === 'instance') return undefined
      throw this.#refusal(describeRefused(value))
    }
    if (typeof value !== 'object' || value === null) return value
    if (this.#outerObjects.has(value)) throw this.#refusal('a cycle')
    if (this.#path.length > MAX_DEPTH) throw this.#refusal(TOO_DEEP)
    this.#outerObjects.add(value)
    try {
      return this.#copyObject(value, scope)
    } finally {
      this.#outerObjects.delete(value)
    }
  }

  #copyObject(value: object, scope: Scope): unknown {
    if (isBytes(value) || isTypedArray(value)) return value
    if (isUint8Array(value) && !(value.buffer as ArrayBuffer).detached) {
      return Buffer.isBuffer(value) ? Buffer.from(value) : new Uint8Array(value)
    }
    if (isDate(value)) {
      if (Number.isNaN(value.getTime())) throw this.#refusal('an invalid Date', 'Return a valid Date or null.')
      return new Date(value.getTime())
    }
    if (PLAIN_FORM in value) return this.#copy((value[PLAIN_FORM] as () => unknown)(), scope)
    if (value instanceof Error || isNativeError(value)) return plainError(value, [])
    if (needsToJson(value)) return this.#copy(withoutMethod(value.toJSON(), value.toJSON), scope)
    if (Array.isArray(value)) return this.#copyItems(value, scope)
    if (isSet(value)) return new Set(this.#copyItems([...value], scope))
    if (isMap(value)) {
      const pairs = Array.from(value, ([key, item], i): [unknown, unknown] => [
        this.part(`[${i}].key`, () => key, scope),
        this.part(`[${i}].value`, () => item, scope)
      ])
      return new Map(pairs)
    }
    if (isAsyncIterable(value) || value instanceof Stream) throw this.#refusal(describeSource(value), READ_FIRST)
    return containerOf(value) === 'Object' ? this.#copyFields(value, scope) : this.#copyInstance(value, scope)
  }

  #copyItems(items: readonly unknown[], scope: Scope): unknown[] {
    const copy: unknown[] = []
    for (let i = 0; i < items.length; i++) copy.push(this.part(i, () => items[i], scope))
    return copy
  }

  #copyFields(value: object, scope: Scope): Record<string, unknown> {
    // Without a prototype, `__proto__` is an ordinary key.
    const fields: Record<string, unknown> = Object.create(null)
    for (const key of Object.keys(value)) {
      const isInternal = scope === 'instance' && key.startsWith('_')
      let field: unknown
      try {
        const copy = this.part(stepTo(key), () => (field = Reflect.get(value, key)), isInternal ? 'internal' : scope)
        if (!isCode(field)) fields[key.toWellFormed()] = copy
      } catch (error) {
        if (!isInternal || !(error instanceof Refusal)) throw error
      }
    }
    return fields
  }

  #copyInstance(value: object, outer: Scope): Record<string, unknown> {
    if (typeof propertyOf(value, 'then') === 'function') throw this.#refusal('a promise', 'Await it inside the step.')
    if (hasHiddenContent(value))
      throw this.#refusal(describeRefused(value), hasBody(value) ? READ_FIRST : RETURN_FIELDS)
    const scope = outer === 'plain' ? 'instance' : outer
    // The own fields come first, so that a result which holds a stream is refused before a getter can start it.
    const fields = this.#copyFields(value, scope)
    const members = inheritedMembers(value)
    for (const [key, { get }] of members) {
      if (get !== undefined && !Object.hasOwn(value, key)) this.#copyGetter(value, key, fields, scope)
    }
    const isOpaque = Object.keys(fields).length === 0 && members.size + Reflect.ownKeys(value).length > 0
    if (isOpaque) throw this.#refusal(describeRefused(value))
    return fields
  }

  /** A getter that recurs within its own value up to a limit is left out, from its outermost call on. */
  #copyGetter(value: object, key: string, fields: Record<string, unknown>, scope: Scope): void {
    const getter = `${value.constructor?.name}.${key}`
    if (this.#endlessGetters.has(getter)) return
    const isRecursive = this.#outerGetters.includes(getter)
    let field: unknown
    this.#outerGetters.push(getter)
    try {
      if (isRecursive && ++this.#recursiveCalls > MAX_RECURSIVE_CALLS) throw this.#refusal(TOO_DEEP)
      const copy = this.part(stepTo(key), () => (field = Reflect.get(value, key)), scope)
      if (!isCode(field)) fields[key.toWellFormed()] = copy
    } catch (error) {
      // The handler never sees this promise, so its rejection would be unhandled.
      if (isPromise(field)) field.catch(() => {})
      if (!(error instanceof Refusal)) throw error
      if (error.reason !== TOO_DEEP || !isRecursive) return
      this.#endlessGetters.add(getter)
      this.#recursiveCalls = 0
      throw error
    } finally {
      this.#outerGetters.pop()
    }
  }

  #refusal(reason: string, remedy = RETURN_FIELDS): Refusal {
    const segments = this.#path.map((segment) => (typeof segment === 'number' ? `[${segment}]` : segment))
    return new Refusal(reason, this.#what + segments.join(''), remedy)
  }
}

/** The values that JSON leaves out. */
function isCode(value: unknown): boolean {
  return typeof value === 'function' || typeof value === 'symbol'
}

function isAsyncIterable(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}

function describeSource(value: object): string {
  return containerOf(value) !== 'Object' && value.constructor?.name ? describeRefused(value) : 'an async iterable'
}

function hasBody(value: object): boolean {
  return 'arrayBuffer' in value
}

/**
 * Whether fields and getters would miss the content. That holds for the platform's classes, such as `Response` and
 * `RegExp`, and their imitations, and for any other tagged or iterable object without fields.
 */
function hasHiddenContent(value: object): boolean {
  const tag = Object.prototype.toString.call(value).slice('[object '.length, -1)
  if (tag !== 'Object' && tag in globalThis) return true
  return (tag !== 'Object' || Symbol.iterator in value) && Object.keys(value).length === 0
}

/** The methods and accessors of an instance's classes, without those of `Object`. */
export function inheritedMembers(value: object): Map<string, PropertyDescriptor> {
  const members = new Map<string, PropertyDescriptor>()
  for (
    let type = Object.getPrototypeOf(value);
    Object.getPrototypeOf(type) !== null;
    type = Object.getPrototypeOf(type)
  ) {
    for (const key of Object.getOwnPropertyNames(type)) {
      if (key !== 'constructor' && !members.has(key)) members.set(key, Object.getOwnPropertyDescriptor(type, key)!)
    }
  }
  return members
}
