/** Replicated state machine that assigns total-order sequence numbers. */

import { GenerationalMap } from './generational-map.ts'
import type { ApplyContext, StateMachine } from './types.ts'
import { fieldsOf, integerOf, listOf, malformed, textOf } from './validation.ts'

/** The generation size for keys. Up to twice as many are kept, at about 100 bytes each. */
const REMEMBERED_KEYS = 524_288
/** The generation size for message IDs, across all keys. */
export const REMEMBERED_IDS = 65_536

/**
 * `{ next: key, id, data }` returns the key's next number, starting at 1. An ID repeated within 65,536 others returns
 * `{ again: number }` instead. `data` is not stored: readers take it from the log, and use the snapshot to find out
 * what they missed.
 *
 * Idle keys are evicted. A returning key must not reuse a number, which readers would discard as a duplicate. After an
 * eviction, unknown keys therefore start above all evicted numbers and return `{ first: number }`.
 *
 * The query `{ last: key }` returns the last number or 0. `{ number: key, id }` returns the ID's number, if known.
 */
export class Sequences implements StateMachine {
  readonly #generationSize: number
  readonly #ids = new GenerationalMap(REMEMBERED_IDS)
  /** The current and previous generation of keys. */
  #younger = new Map<string, Last>()
  #older = new Map<string, Last>()
  /** The highest number ever assigned. */
  #highest = 0
  /** No evicted key had a higher number. */
  #floor = 0
  /** Called for each key that gets a number or is restored. */
  onKey: ((key: string) => void) | undefined

  /** The argument is the generation size for keys. */
  constructor(generationSize = REMEMBERED_KEYS) {
    this.#generationSize = generationSize
  }

  apply(command: unknown, { index }: ApplyContext): number | First | Again {
    const { next, id } = fieldsOf(command)
    if (typeof next !== 'string') throw malformed('unknown sequences command')
    const name = nameOf(next, textOf(id, 'the id'))
    const known = this.#ids.get(name)
    if (known !== undefined) return { again: known }
    const last = this.#lastOf(next)
    const number = (last?.number ?? this.#floor) + 1
    this.#note(next, { number, index })
    this.#ids.add(name, number)
    this.onKey?.(next)
    return last === undefined && number > 1 ? { first: number } : number
  }

  /** Continues every sequence, known or not, above `floor`. */
  skipTo(floor: number): void {
    this.#floor = this.#highest = floor
    for (const keys of [this.#older, this.#younger]) {
      for (const [key, { index }] of keys) keys.set(key, { number: floor, index })
    }
  }

  #lastOf(key: string): Last | undefined {
    return this.#younger.get(key) ?? this.#older.get(key)
  }

  #note(key: string, last: Last): void {
    if (this.#younger.size === this.#generationSize && !this.#younger.has(key)) {
      if (this.#older.size > 0) this.#floor = this.#highest
      this.#older = this.#younger
      this.#younger = new Map()
    }
    this.#younger.set(key, last)
    this.#highest = Math.max(this.#highest, last.number)
  }

  query(question: unknown): unknown {
    const { last, number, id } = fieldsOf(question)
    if (typeof last === 'string') return this.#lastOf(last)?.number ?? 0
    if (typeof number === 'string') return this.#ids.get(nameOf(number, textOf(id, 'the id')))
    throw malformed('unknown sequences query')
  }

  /** Layout: `[...ID generations, floor, older key count]`, then `key, number, index` for each key. */
  snapshot(): unknown[] {
    const flat: unknown[] = [undefined]
    let older = 0
    for (const [key, { number, index }] of this.#older) {
      if (this.#younger.has(key)) continue
      flat.push(key, number, index)
      older++
    }
    for (const [key, { number, index }] of this.#younger) flat.push(key, number, index)
    flat[0] = [...this.#ids.toData(), this.#floor, older]
    return flat
  }

  restore(state: unknown): void {
    const flat = listOf(state, 'the sequences')
    this.#ids.restore(flat[0])
    const [, , floor = 0, older = 0] = listOf(flat[0], 'the ids')
    this.#floor = this.#highest = integerOf(floor, 'the floor')
    let left = integerOf(older, 'the older key count')
    this.#older = new Map()
    this.#younger = new Map()
    for (const { key, number, index } of lastOf(flat)) {
      const keys = left-- > 0 ? this.#older : this.#younger
      keys.set(key, { number, index })
      this.onKey?.(key)
      this.#highest = Math.max(this.#highest, number)
    }
  }
}

/** The result for an ID that already has a number. */
export interface Again {
  readonly again: number
}

/** The result for an unknown key after an eviction. Receivers must not wait for lower numbers. */
export interface First {
  readonly first: number
}

/** The number in a result of `next`. */
export function numberIn(result: unknown): number {
  if (typeof result === 'number') return result
  const { again, first } = result as Again & First
  return again ?? first
}

interface Last {
  readonly number: number
  /** The log index. */
  readonly index: number
}

/** Yields the last number of each key in a snapshot. Throws `ERR_MALFORMED`. */
export function* lastOf(state: unknown): Generator<Last & { readonly key: string }> {
  const flat = listOf(state, 'the sequences')
  for (let i = 1; i < flat.length; i += 3) {
    const number = integerOf(flat[i + 1], "a key's last number", 1)
    yield { key: textOf(flat[i], 'a key'), number, index: integerOf(flat[i + 2], 'its index', 1) }
  }
}

/** The length prefix makes the name unambiguous. */
function nameOf(key: string, id: string): string {
  return `${key.length} ${key}${id}`
}
