/** Bit-vector index that finds the access rules whose pattern in one field matches a name. */

import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { hashText } from '../../../base/core/hash.ts'
import { hasWildcard, matches, overlaps } from './pattern.ts'

/** Cache limits: names, and 32-bit words (1 MiB). */
const MAX_NAMES = 8_192
const MAX_WORDS = 2 ** 18
/** Size of the hash table that detects repeated names. */
const SEEN_SLOTS = 8_192

/** Offset in `sets` of the rules that match every name. */
export const ALL = 0

/**
 * Uses aggregated bit vectors (Baboescu and Varghese, SIGCOMM 2001). A set has one bit per rule, preceded by a summary
 * word that marks which of 32 blocks are non-empty. Intersecting the sets of several fields takes about the same time
 * whatever the rules are.
 *
 * `sets` holds the `ALL` set, one scratch set for uncached names, and a FIFO ring of cached sets.
 */
export class RuleIndex {
  sets: Int32Array
  /** Words per set, and words per block. */
  readonly words: number
  readonly part: number
  readonly #patterns: readonly (string | undefined)[]
  readonly #literals = new Map<string, number[]>()
  readonly #wildcards = new PatternTrie<number[]>()
  readonly #known = new Map<string, number>()
  #seen: Int32Array | undefined
  /** Cached names by ring slot. */
  readonly #names: string[] = []
  #next: number
  /** Every rule matches every name. */
  #matchesAll = true

  /** One pattern per rule. Undefined matches everything. */
  constructor(patterns: readonly (string | undefined)[]) {
    this.#patterns = patterns
    this.words = 1 + Math.ceil(patterns.length / 32)
    this.part = Math.ceil(patterns.length / 1_024)
    this.sets = new Int32Array(this.words)
    this.#next = 2 * this.words
    for (const [rule, pattern] of patterns.entries()) {
      if (pattern === undefined || pattern === '*' || pattern === '>') this.#include(ALL, rule)
      else {
        this.#matchesAll = false
        const alike = hasWildcard(pattern) ? this.#wildcards : this.#literals
        const rules = alike.get(pattern)
        if (rules === undefined) alike.set(pattern, [rule])
        else rules.push(rule)
      }
    }
  }

  /**
   * Returns the offset in `sets` of the matching rules, valid until the next call. If `name` is a pattern, rules
   * selected by `isAny` only have to overlap it.
   */
  of(name: string, isAny: (rule: number) => boolean = NONE): number {
    if (this.#matchesAll) return ALL
    const known = this.#known.get(name)
    if (known !== undefined) return known
    if (hasWildcard(name)) {
      const at = this.#allocate(name)
      for (const [rule, pattern] of this.#patterns.entries()) {
        if (pattern !== undefined && (isAny(rule) ? overlaps : matches)(pattern, name)) this.#include(at, rule)
      }
      return at
    }
    const plain = this.#literals.get(name)
    const wide = this.#wildcards.size === 0 ? [] : this.#wildcards.match(name, [])
    if (plain === undefined && wide.length === 0) return ALL
    const at = this.#allocate(name)
    if (plain !== undefined) for (const rule of plain) this.#include(at, rule)
    for (const rules of wide) for (const rule of rules) this.#include(at, rule)
    return at
  }

  #include(at: number, rule: number): void {
    const word = rule >> 5
    this.sets[at]! |= 1 << Math.floor(word / this.part)
    this.sets[at + 1 + word]! |= 1 << (rule & 31)
  }

  /** Names are cached on second use, so that peers cannot flush the cache with unique names. */
  #seenBefore(name: string): boolean {
    const hash = hashText(name) | 0
    const at = hash & (SEEN_SLOTS - 1)
    const seen = (this.#seen ??= new Int32Array(SEEN_SLOTS))
    if (seen[at] === hash) return true
    seen[at] = hash
    return false
  }

  /** Allocates a set for `name`, initialised from `ALL`. */
  #allocate(name: string): number {
    const { words } = this
    if (this.sets.length === words) {
      const all = this.sets
      this.sets = new Int32Array(words * Math.max(3, Math.min(MAX_NAMES, Math.floor(MAX_WORDS / words))))
      this.sets.set(all)
    }
    let at = words
    if (this.#seenBefore(name)) {
      at = this.#next
      this.#next = at + 2 * words > this.sets.length ? 2 * words : at + words
      // Evict by key, because finding a Map's first entry scans its deleted entries.
      const before = this.#names[at / words]
      if (before !== undefined) this.#known.delete(before)
      this.#names[at / words] = name
      this.#known.set(name, at)
    }
    // Faster than `copyWithin` for so few words.
    const { sets } = this
    for (let i = 0; i < words; i++) sets[at + i] = sets[i]!
    return at
  }
}

const NONE = (): boolean => false
