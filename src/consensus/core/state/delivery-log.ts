/** Replicated state machine for coordinated exactly-once delivery and shared agent state. */

import { MeshError } from '../../../../protocols/errors.ts'
import { DeliveredIds } from './delivered-ids.ts'
import type { Locks } from './locks.ts'
import type { ApplyContext, StateMachine } from './types.ts'
import { fieldsOf, integerOf, listOf, malformed, textOf } from './validation.ts'

/** A value of shared agent state. */
interface SharedEntry {
  readonly value: Uint8Array
  /** The index of the entry that wrote it. */
  readonly version: number
}

type Change = readonly [key: string, value: Uint8Array | undefined]
type Read = readonly [key: string, version: number]

/** The name of a delivery's lock. The prefix `delivery ` is reserved for these. */
export function lockOf(delivery: string): string {
  return `delivery ${delivery}`
}

/**
 * The command `{ step: { delivery, token, reads, changes } }` atomically records a delivery (`<source> <id>`) and
 * updates state. `reads` lists `[key, version]` and `changes` lists `[key, bytes]`, where undefined deletes; both may
 * be empty. `delivery` and `token` are omitted for a plain update. Otherwise the token must hold `lockOf(delivery)`,
 * which the step releases. An optional `serial` is a second name, which is checked and recorded too. The step fails with:
 *
 * - `ERR_COORDINATION_TIMEOUT` if the token no longer holds the lock;
 * - `ERR_SETTLED` if the delivery is already recorded;
 * - `ERR_GAP` if the record was evicted, so the delivery might be a duplicate;
 * - `ERR_CONFLICT` if a key in `reads` has changed.
 *
 * A token is a log index, so a holder that reads at that index sees the effects of all earlier holders.
 *
 * Queries: `{ delivered: delivery }` returns a boolean or throws `ERR_GAP`. `{ get: key }` returns `{ value, version }`
 * or undefined. `{ entries: prefix }` scans all keys and returns sorted pairs. An absent key has version 0.
 */
export class DeliveryLog implements StateMachine {
  readonly #locks: Locks
  readonly #delivered = new DeliveredIds()
  #shared = new Map<string, SharedEntry>()

  /** `locks` must belong to the same replicated state. */
  constructor(locks: Locks) {
    this.#locks = locks
  }

  apply(command: unknown, { index }: ApplyContext): undefined {
    const { delivery, serial, token, reads, changes } = fieldsOf(fieldsOf(command)['step'])
    const next = listOf(changes, 'the changes').map(changeOf)
    const seen = listOf(reads, 'the reads').map(readOf)
    if (delivery === undefined) this.#checkReads(seen)
    else {
      const names = (serial === undefined ? [delivery] : [delivery, serial]).map((name) => textOf(name, 'the delivery'))
      this.#record([...new Set(names)], integerOf(token, 'the token'), seen, index)
    }
    for (const [key, value] of next) {
      if (value === undefined) this.#shared.delete(key)
      else this.#shared.set(key, { value, version: index })
    }
  }

  /** Empty values do not count, because a deletion also writes the agent's empty key-set marker. */
  addsData(command: unknown): boolean {
    const { changes } = fieldsOf(fieldsOf(command)['step'])
    return listOf(changes, 'the changes').some((change) => (changeOf(change)[1]?.length ?? 0) > 0)
  }

  /** Runs all checks before changing anything. */
  #record(names: readonly string[], token: number, reads: readonly Read[], index: number): void {
    const delivery = names[0]!
    const lock = lockOf(delivery)
    if (!this.#locks.holds(lock, token)) {
      throw new MeshError('ERR_COORDINATION_TIMEOUT', `The lock for delivery ${delivery} was lost.`)
    }
    if (names.some((name) => this.#isDelivered(name)))
      throw new MeshError('ERR_SETTLED', `Message ${delivery} was already delivered.`)
    this.#checkReads(reads)
    for (const name of names) this.#delivered.add(name, index)
    this.#locks.release(lock, token, index)
  }

  #checkReads(reads: readonly Read[]): void {
    for (const [key, version] of reads) {
      if ((this.#shared.get(key)?.version ?? 0) !== version) throw new MeshError('ERR_CONFLICT', `${key} has changed`)
    }
  }

  #isDelivered(delivery: string): boolean {
    const delivered = this.#delivered.has(delivery)
    if (delivered === undefined)
      throw new MeshError('ERR_GAP', `Message ${delivery} is too old to check for an earlier delivery.`)
    return delivered
  }

  query(question: unknown): unknown {
    const { delivered, get, entries } = fieldsOf(question)
    if (typeof delivered === 'string') return this.#isDelivered(delivered)
    if (typeof get === 'string') return this.#shared.get(get)
    if (typeof entries !== 'string') throw malformed('unknown deliveries query')
    return [...this.#shared].filter(([key]) => key.startsWith(entries)).sort(([a], [b]) => (a < b ? -1 : 1))
  }

  /** Layout: the source count, the sources, then `key, value, version` for each key. */
  snapshot(): unknown[] {
    const sources = this.#delivered.toData()
    const flat: unknown[] = [sources.length, ...sources]
    for (const [key, { value, version }] of this.#shared) flat.push(key, value, version)
    return flat
  }

  restore(state: unknown): void {
    const flat = listOf(state, 'the deliveries')
    const first = 1 + integerOf(flat[0], 'the source count')
    if (first > flat.length) throw malformed('the source list is truncated')
    this.#delivered.restore(flat.slice(1, first))
    this.#shared = new Map()
    for (let i = first; i < flat.length; i += 3) {
      const [key, value] = changeOf(flat.slice(i, i + 2))
      if (value === undefined) throw malformed('a key without a value')
      this.#shared.set(key, { value, version: integerOf(flat[i + 2], 'a version', 1) })
    }
  }
}

function changeOf(change: unknown): Change {
  const [key, value] = listOf(change, 'a change')
  if (value !== undefined && !(value instanceof Uint8Array)) throw malformed('a value must be a byte array')
  return [textOf(key, 'a key'), value]
}

function readOf(read: unknown): Read {
  const [key, version] = listOf(read, 'a read')
  return [textOf(key, 'a key'), integerOf(version, 'a version')]
}
