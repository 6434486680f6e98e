import { GenerationalMap } from './generational-map.ts'
import type { ApplyContext, StateMachine } from './types.ts'
import { fieldsOf, integerOf, listOf, malformed, textOf } from './validation.ts'

/** Keys used last that are surely remembered; twice as many at most. About 100 bytes each. */
const REMEMBERED_KEYS = 524_288
/** Ids that came last, of all keys together. */
export const REMEMBERED_IDS = 65_536

/**
 * One order for all that is said under a key: `{ next: key, id, data }` gives its number, one more than the last, from 1 on. The same
 * id takes none, and is told by `{ again: number }` which it had, while no more than 65,536 others came after it; a session
 * recognises what comes sooner anyway. `data` is not kept: who follows the log reads it there, and knows by its number what it
 * has had; who missed some of it, by the snapshot, of which keys and up to which number.
 *
 * Keys that were not used for long are forgotten, as `GenerationalMap` does it. One that is used again must not have a number twice, or its
 * readers would take what is new for what they had: so from then on keys that are not known begin behind the highest number that any
 * ever had, and say so by `{ first: number }`.
 *
 * Questions: `{ last: key }`, 0 where nothing is known, and `{ number: key, id }`, undefined where that is not known.
 */
export class Sequences implements StateMachine {
  readonly #most: number
  readonly #ids = new GenerationalMap(REMEMBERED_IDS)
  /** What was used since the older ones were last dropped, and before. */
  #younger = new Map<string, Last>()
  #older = new Map<string, Last>()
  /** Of all that was ever given. */
  #highest = 0
  /** No key that is forgotten had a higher one. */
  #floor = 0

  /** `most`: keys that are surely remembered. */
  constructor(most = REMEMBERED_KEYS) {
    this.#most = most
  }

  apply(command: unknown, { index }: ApplyContext): number | First | Again {
    const { next, id } = fieldsOf(command)
    if (typeof next !== 'string') throw malformed('no command to sequences')
    const name = nameOf(next, textOf(id, 'the id'))
    const known = this.#ids.get(name)
    if (known !== undefined) return { again: known }
    const last = this.#lastOf(next)
    const number = (last?.number ?? this.#floor) + 1
    this.#note(next, { number, index })
    this.#ids.add(name, number)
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
    if (this.#younger.size === this.#most && !this.#younger.has(key)) {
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
    throw malformed('no question to sequences')
  }

  /** The ids, with the floor and how many of the keys are older ones; and of each key `key, number, index` of what was said last. */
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
    let left = integerOf(older, 'how many keys are older')
    this.#older = new Map()
    this.#younger = new Map()
    for (const { key, number, index } of lastOf(flat)) {
      const keys = left-- > 0 ? this.#older : this.#younger
      keys.set(key, { number, index })
      this.#highest = Math.max(this.#highest, number)
    }
  }
}

/** What `next` gives for an id that has its number already. */
export interface Again {
  readonly again: number
}

/** What it gives for a key of which nothing is known, where others were forgotten: nothing below it is said or waited for any more. */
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
  /** Of its entry in the log. */
  readonly index: number
}

/** What was said last under each key, of a snapshot. Throws `ERR_MALFORMED`. */
export function* lastOf(state: unknown): Generator<Last & { readonly key: string }> {
  const flat = listOf(state, 'the sequences')
  for (let i = 1; i < flat.length; i += 3) {
    const number = integerOf(flat[i + 1], 'the last of a key', 1)
    yield { key: textOf(flat[i], 'a key'), number, index: integerOf(flat[i + 2], 'its index', 1) }
  }
}

/** No other key and id have the same. */
function nameOf(key: string, id: string): string {
  return `${key.length} ${key}${id}`
}
