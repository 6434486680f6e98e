import { equal } from './equality.ts'
import type { StateMachine } from './types.ts'
import { fieldsOf, listOf, malformed, textOf } from './validation.ts'

/**
 * Creates the default state machine of a group: an in-memory key-value store. Values can be any message data.
 *
 * - `{ put: key, value }` sets a key, or deletes it if `value` is undefined.
 * - `{ delete: key }` deletes a key.
 * - `{ compare: key, expected, value }` sets the key if it deeply equals `expected`, and returns whether it did. The
 *   order of properties and entries is ignored, and undefined matches an absent key.
 *
 * The queries are `{ get: key }` and `{ entries: prefix }`. The latter scans all keys and returns `[key, value]` pairs
 * sorted by UTF-16 code unit. Anything else fails with `ERR_MALFORMED`.
 *
 * @example
 * const config = await node.consensus('config', { voters, machine: keyValue() })
 * await config.propose('limits.max', 40)
 */
export function keyValue(): KeyValueMachine {
  return new KeyValue()
}

/** The type returned by `keyValue()`. */
export interface KeyValueMachine extends StateMachine {
  readonly kind: 'key-value'
}

export function isKeyValue(machine: StateMachine): machine is KeyValueMachine {
  return machine instanceof KeyValue
}

class KeyValue implements KeyValueMachine {
  readonly kind = 'key-value'
  #values = new Map<string, unknown>()

  apply(command: unknown): boolean | undefined {
    const { put, delete: remove, compare, expected, value } = fieldsOf(command)
    if (typeof put === 'string') this.#put(put, value)
    else if (typeof remove === 'string') this.#values.delete(remove)
    else if (typeof compare === 'string') return this.#compare(compare, expected, value)
    else throw malformed('Unknown key-value command. Use "put", "delete" or "compare".')
    return undefined
  }

  addsData(command: unknown): boolean {
    return fieldsOf(command)['value'] !== undefined
  }

  #put(key: string, value: unknown): void {
    if (value === undefined) this.#values.delete(key)
    else this.#values.set(key, value)
  }

  #compare(key: string, expected: unknown, value: unknown): boolean {
    const same = equal(this.#values.get(key), expected)
    if (same) this.#put(key, value)
    return same
  }

  query(question: unknown): unknown {
    const { get, entries } = fieldsOf(question)
    if (typeof get === 'string') return this.#values.get(get)
    if (typeof entries !== 'string') throw malformed('Unknown key-value query. Use "get" or "entries".')
    return [...this.#values].filter(([key]) => key.startsWith(entries)).sort(([a], [b]) => (a < b ? -1 : 1))
  }

  /** Returns `[key, value, key, value, ...]`. Values are never mutated, so a shallow copy suffices. */
  snapshot(): unknown[] {
    const flat: unknown[] = []
    for (const [key, value] of this.#values) flat.push(key, value)
    return flat
  }

  restore(state: unknown): void {
    const flat = listOf(state, 'the values')
    if (flat.length % 2 !== 0) throw malformed('a key without a value')
    const values = new Map<string, unknown>()
    for (let i = 0; i < flat.length; i += 2) values.set(textOf(flat[i], 'a key'), flat[i + 1])
    this.#values = values
  }
}
