import { hashText } from '../../../base/core/hash.ts'
import { PatternTrie } from '../../../base/core/pattern-trie.ts'
import { isWide, matches, overlaps } from './pattern.ts'

/** Names of which an index remembers the rules, and 32-bit words that it has for that. Guesses: 1 MiB. */
const KEPT = 8_192
const WORDS = 2 ** 18
/** Places for the hashes of names that came once. A guess. */
const MET = 8_192

/** Where the rules stand in `sets` that hold for any name. */
export const ALL = 0

/**
 * Finds the rules that hold for a name by one of their members. Such a set has a bit for each rule, and before them one word that says in
 * which of 32 parts there is any: the aggregated bit vectors of Baboescu and Varghese (SIGCOMM 2001). So rules are held against several
 * members at once, and a decision costs much the same whatever they are like.
 *
 * Invariant: `sets` has the set of `ALL`, room for one that is not remembered, and a ring, in which a new name takes the place of the oldest.
 */
export class RuleIndex {
  sets: Int32Array
  /** Words of a set, and of each of its parts. */
  readonly words: number
  readonly part: number
  readonly #patterns: readonly (string | undefined)[]
  readonly #plain = new Map<string, number[]>()
  readonly #wide = new PatternTrie<number[]>()
  readonly #known = new Map<string, number>()
  #met: Int32Array | undefined
  /** By their place in the ring. */
  readonly #names: string[] = []
  #next: number
  /** No rule tells one name from another. */
  #isSilent = true

  /** What each rule says; undefined: nothing, so that it holds for all. */
  constructor(patterns: readonly (string | undefined)[]) {
    this.#patterns = patterns
    this.words = 1 + Math.ceil(patterns.length / 32)
    this.part = Math.ceil(patterns.length / 1_024)
    this.sets = new Int32Array(this.words)
    this.#next = 2 * this.words
    for (const [rule, pattern] of patterns.entries()) {
      if (pattern === undefined || pattern === '*' || pattern === '>') this.#include(ALL, rule)
      else {
        this.#isSilent = false
        const alike = isWide(pattern) ? this.#wide : this.#plain
        const rules = alike.get(pattern)
        if (rules === undefined) alike.set(pattern, [rule])
        else rules.push(rule)
      }
    }
  }

  /**
   * Where in `sets` those stand that match the name, until the next call. `isAny` says of which it is enough that they meet it, where it
   * is a pattern itself.
   */
  of(name: string, isAny: (rule: number) => boolean = NONE): number {
    if (this.#isSilent) return ALL
    const known = this.#known.get(name)
    if (known !== undefined) return known
    if (isWide(name)) {
      const at = this.#place(name)
      for (const [rule, pattern] of this.#patterns.entries()) {
        if (pattern !== undefined && (isAny(rule) ? overlaps : matches)(pattern, name)) this.#include(at, rule)
      }
      return at
    }
    const plain = this.#plain.get(name)
    const wide = this.#wide.size === 0 ? [] : this.#wide.match(name, [])
    if (plain === undefined && wide.length === 0) return ALL
    const at = this.#place(name)
    if (plain !== undefined) for (const rule of plain) this.#include(at, rule)
    for (const rules of wide) for (const rule of rules) this.#include(at, rule)
    return at
  }

  #include(at: number, rule: number): void {
    const word = rule >> 5
    this.sets[at]! |= 1 << Math.floor(word / this.part)
    this.sets[at + 1 + word]! |= 1 << (rule & 31)
  }

  /** Others choose names: one that comes once pushes out none that comes again, and costs less. */
  #isMet(name: string): boolean {
    const hash = hashText(name) | 0
    const at = hash & (MET - 1)
    const met = (this.#met ??= new Int32Array(MET))
    if (met[at] === hash) return true
    met[at] = hash
    return false
  }

  /** Where the rules of a name have room, those in it that hold for all. */
  #place(name: string): number {
    const { words } = this
    if (this.sets.length === words) {
      const all = this.sets
      this.sets = new Int32Array(words * Math.max(3, Math.min(KEPT, Math.floor(WORDS / words))))
      this.sets.set(all)
    }
    let at = words
    if (this.#isMet(name)) {
      at = this.#next
      this.#next = at + 2 * words > this.sets.length ? 2 * words : at + words
      // By its key: a Map looks for its oldest among all that were deleted.
      const before = this.#names[at / words]
      if (before !== undefined) this.#known.delete(before)
      this.#names[at / words] = name
      this.#known.set(name, at)
    }
    // For so few words faster than `copyWithin`.
    const { sets } = this
    for (let i = 0; i < words; i++) sets[at + i] = sets[i]!
    return at
  }
}

const NONE = (): boolean => false
