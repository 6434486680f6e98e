/**
 * Stops a validator that fills the heap. Standard Schema has no way to limit the issues that a validator collects, and
 * each takes hundreds of bytes. So the validator reads the large containers of its input through proxies, which check
 * the heap as it goes and throw once it has grown too far.
 */

import { getHeapSpaceStatistics } from 'node:v8'
import { Cost } from '../../protocols/envelope/decoded-size/meter.ts'
import { MAX_DEPTH } from '../../protocols/envelope/values/kinds.ts'

/** Containers with at most this many values, at any depth, are read directly. */
const SMALL_VALUES = 64
const STEPS_PER_CHECK = 256

type Container = Record<PropertyKey, unknown>

function isContainer(value: unknown): value is Container {
  if (typeof value !== 'object' || value === null) return false
  return Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype
}

/**
 * Counts the values in `value`, and passes each large container to `onLarge`. Returns NaN for data that no message can
 * carry because it is too deep or cyclic.
 */
export function countValues(value: unknown, onLarge?: (container: object) => void, depth = 0): number {
  if (!isContainer(value)) return value instanceof Map || value instanceof Set ? 1 + value.size : 1
  if (depth > MAX_DEPTH) return Number.NaN
  let count = 1
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length && count > 0; i++) count += countValues(value[i], onLarge, depth + 1)
  } else {
    for (const key in value) if (count > 0) count += countValues(value[key], onLarge, depth + 1)
  }
  if (count > SMALL_VALUES) onLarge?.(value)
  return count
}

/** Estimates the memory of data that `countValues` could count, as `limits.decodedBytes` does but without the keys. */
export function sizeOf(value: unknown): number {
  if (typeof value === 'string') return Cost.text
  if (!isContainer(value)) return typeof value === 'number' && !Number.isInteger(value) ? Cost.number : Cost.slot
  let size: number = Array.isArray(value) ? Cost.list : Cost.object
  if (Array.isArray(value)) for (const item of value) size += sizeOf(item)
  else for (const key in value) size += sizeOf(value[key])
  return size
}

/** Whether a validator must be stopped, given how far it has grown the heap and the heap's use, both in bytes. */
export type IsExcessive = (growth: number, used: number) => boolean

/** Watches one validation. `finish` must be called when it ends. */
export class HeapWatch {
  /** Whether the validator was stopped. Its result or error then means nothing. */
  isExceeded = false
  readonly #isExcessive: IsExcessive
  readonly #proxies = new Map<unknown, object>()
  readonly #targets = new Map<unknown, object>()
  readonly #handler: ProxyHandler<object> = { get: (target, key) => this.#read(target as Container, key) }
  #steps = 0
  /** The lowest heap use seen in this synchronous run. Other work may grow the heap between runs. */
  #baseline: number | undefined

  constructor(isExcessive: IsExcessive) {
    this.#isExcessive = isExcessive
  }

  /** Returns a view of the data that calls `step` as it is read. Reading it is about ten times slower. */
  view(data: unknown): unknown {
    countValues(data, (container) => {
      if (this.#proxies.has(container)) return
      const proxy = new Proxy(container, this.#handler)
      this.#proxies.set(container, proxy)
      this.#targets.set(proxy, container)
    })
    return this.#proxies.get(data) ?? data
  }

  /** Throws once the heap has grown too far. */
  readonly step = (): void => {
    if (this.#steps++ % STEPS_PER_CHECK === 0) this.#check()
    if (this.isExceeded) throw new RangeError('The validation takes too much memory.')
  }

  /**
   * Returns the validator's output without proxies. One that is out of reach, as in a closure, no longer has a trap.
   */
  finish(output?: unknown): unknown {
    delete this.#handler.get
    return this.#proxies.size === 0 ? output : this.#unwrapped(output, new Set(), 0)
  }

  #read(target: Container, key: PropertyKey): unknown {
    this.step()
    const value = target[key]
    const proxy = typeof value === 'object' ? this.#proxies.get(value) : undefined
    // A proxy must report a frozen property as it is.
    return proxy === undefined || !Object.isExtensible(target) ? value : proxy
  }

  #check(): void {
    const used = longLivedBytes()
    if (this.#baseline === undefined) {
      queueMicrotask(() => {
        this.#baseline = undefined
      })
    }
    this.#baseline = Math.min(this.#baseline ?? used, used)
    this.isExceeded ||= this.#isExcessive(used - this.#baseline, used)
  }

  /** Replaces proxies in place. `open` holds the ancestors, since a transform may build a cycle. */
  #unwrapped(output: unknown, open: Set<unknown>, depth: number): unknown {
    if (typeof output !== 'object' || output === null) return output
    const value = this.#targets.get(output) ?? output
    if (!isContainer(value) || depth > MAX_DEPTH || open.has(value)) return value
    open.add(value)
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      const part = value[key]
      const plain = this.#unwrapped(part, open, depth + 1)
      if (!Object.is(plain, part)) Reflect.set(value, key, plain)
    }
    open.delete(value)
    return value
  }
}

/** Leaves out the young generation, which is mostly garbage. */
function longLivedBytes(): number {
  let used = 0
  for (const space of getHeapSpaceStatistics()) if (!space.space_name.startsWith('new_')) used += space.space_used_size
  return used
}
