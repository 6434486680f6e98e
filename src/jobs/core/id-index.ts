/** Finds the row of a job by the fingerprint of its agent and id. */

import { NONE, type Rows } from './rows.ts'

const INITIAL_SLOTS = 512
export const ALIAS_PREFIX = 'unreadable'
const ALIAS = /^unreadable-([0-9a-f]{8})([0-9a-f]{8})([0-9a-f]{8})$/

/** The fingerprint that `fingerprint` computed last. */
const hash = new Int32Array(3)

/**
 * Computes 96 bits from an agent and an id or key, and returns them in a shared array. The function is part of the
 * snapshot format. A collision cannot lose a job: the later one is refused as a reused id.
 */
export function fingerprint(agent: string, text: string): Int32Array {
  let a = 0x243f6a88 ^ agent.length
  let b = 0x13198a2e ^ text.length
  let c = 0x03707344
  for (let i = 0, length = agent.length + text.length; i < length; i++) {
    const unit = i < agent.length ? agent.charCodeAt(i) : text.charCodeAt(i - agent.length)
    a = Math.imul(a ^ unit, 0xcc9e2d51)
    a ^= a >>> 15
    b = Math.imul(b + a, 0x85ebca6b)
    b ^= b >>> 13
    c = Math.imul(c ^ b, 0xc2b2ae35)
    c ^= c >>> 16
    a = (a + c) | 0
  }
  hash[0] = a
  hash[1] = b
  hash[2] = c
  return hash
}

/** Stands in for the id of a job that cannot be read. It spells out the job's fingerprint. */
export function aliasOf({ hash }: Rows, row: number): string {
  const parts = Array.from(hash.subarray(3 * row, 3 * row + 3), (part) => (part >>> 0).toString(16).padStart(8, '0'))
  return `${ALIAS_PREFIX}-${parts.join('')}`
}

/** The fingerprint in an alias. Undefined for any other id. */
export function fingerprintIn(id: string): Int32Array | undefined {
  const parts = ALIAS.exec(id)?.slice(1)
  return parts && Int32Array.from(parts, (part) => Number.parseInt(part, 16))
}

/** A positive integer for an agent's key. Keys that collide are merely run one after the other. */
export function keyFingerprint(agent: string, key: string): number {
  const parts = fingerprint(agent, key)
  return 1 + (parts[0]! >>> 0) * 2 ** 20 + (parts[1]! >>> 12)
}

/** An open-addressing hash table with linear probing. A slot holds a row plus one, and at most half are in use. */
export class IdIndex {
  readonly #rows: Rows
  #slots = new Int32Array(INITIAL_SLOTS)
  #size = 0

  constructor(rows: Rows) {
    this.#rows = rows
  }

  find(parts: Int32Array): number {
    const slots = this.#slots
    const { hash } = this.#rows
    const mask = slots.length - 1
    for (let slot = parts[0]! & mask; slots[slot] !== 0; slot = (slot + 1) & mask) {
      const at = 3 * (slots[slot]! - 1)
      if (hash[at] === parts[0] && hash[at + 1] === parts[1] && hash[at + 2] === parts[2]) return slots[slot]! - 1
    }
    return NONE
  }

  /** The row's `hash` must be set. */
  add(row: number): void {
    this.reserve(++this.#size)
    this.#insert(row)
  }

  reserve(rows: number): void {
    const before = this.#slots
    if (2 * rows <= before.length) return
    this.#slots = new Int32Array(2 ** Math.ceil(Math.log2(2 * rows)))
    for (const entry of before) if (entry !== 0) this.#insert(entry - 1)
  }

  /** Closes the gap by moving later entries back, so that no tombstones build up. */
  remove(row: number): void {
    const slots = this.#slots
    const { hash } = this.#rows
    const mask = slots.length - 1
    let gap = hash[3 * row]! & mask
    while (slots[gap] !== row + 1) gap = (gap + 1) & mask
    for (let slot = (gap + 1) & mask; slots[slot] !== 0; slot = (slot + 1) & mask) {
      const home = hash[3 * (slots[slot]! - 1)]! & mask
      if (((slot - home) & mask) < ((slot - gap) & mask)) continue
      slots[gap] = slots[slot]!
      gap = slot
    }
    slots[gap] = 0
    this.#size--
  }

  #insert(row: number): void {
    const slots = this.#slots
    const mask = slots.length - 1
    let slot = this.#rows.hash[3 * row]! & mask
    while (slots[slot] !== 0) slot = (slot + 1) & mask
    slots[slot] = row + 1
  }
}
