import { Slab } from '../envelope/bytes/slab.ts'
import { MAX_VARINT, writeSigned, writeVarint } from '../envelope/bytes/varint.ts'
import { HEAD_SHIFT, Head } from './block.ts'
import { type DestinationKind, LOG_SIZE } from './constants.ts'
import { boundOf, writeDependency } from './dependency.ts'
import type { ChangeLog, HeldDependency, OutgoingStamp } from './messages.ts'

/** Delta-encodes the causal stamps of one stream direction. */
export class BlockEncoder {
  readonly #owners: (HeldDependency | undefined)[] = []
  readonly #numbers: number[] = []
  /** The first `#count` elements are the changes of the most recently measured stamp. */
  #changes: HeldDependency[] = []
  #count = 0
  /** True if the stamp repeats the previous one, with every number raised by the same amount as the message number. */
  #repeats = false
  /** The last non-empty stamp: its dependencies (the first `#lastCount`), their slots and its message number. */
  #lastChanges: HeldDependency[] = []
  readonly #lastSlots: number[] = []
  #lastCount = 0
  #lastStampAt = 0
  /** Increment from repeated stamps that has not been applied to `#numbers` yet. */
  #pendingIncrement = 0
  /** True if the stamp covers every logged change since the previous stamp, with no dependency changed twice. */
  #whole = false
  /** This stream's position in the change log, and how many changes the last stamp covered exactly (0 if unknown). */
  #seen = 0
  #span = 0
  #last = 0
  #epoch = 0

  /** Returns an upper bound on the encoded size. Must be called before each `write`. */
  measure({ dependencies, log, number, own, again }: OutgoingStamp): number {
    const raise = number - this.#lastStampAt
    const since = log === undefined ? Number.POSITIVE_INFINITY : log.count - this.#seen
    if (log !== undefined && this.#steady(log, raise)) {
      this.#repeats = true
      this.#count = 0
      return 4 * MAX_VARINT
    }
    this.#settle()
    this.#repeats = again.length === 0
    this.#count = 0
    let size =
      since <= Math.min(dependencies.length, LOG_SIZE)
        ? this.#recent(log!, own, raise)
        : this.#all(dependencies, own, raise)
    if (this.#count !== this.#lastCount || this.#count === 0) this.#repeats = false
    for (let i = 0; i < again.length; i++) size += boundOf(again[i]!)
    return size
  }

  /** Detects a repeat in constant time: the log is periodic, and exactly one period has passed since the last stamp. */
  #steady({ count, steady, period, growth }: ChangeLog, raise: number): boolean {
    const span = count - this.#seen
    return span > 0 && span === this.#span && steady >= span && period === span && growth === raise
  }

  /** Collects the changes since the last stamp. Returns an upper bound on their size. */
  #recent({ count, ring }: ChangeLog, own: HeldDependency | undefined, raise: number): number {
    let size = 4 * MAX_VARINT
    let owns = 0
    for (let i = this.#seen; i < count; i++) {
      const dependency = ring[i & (LOG_SIZE - 1)]!
      // Skip superseded changes and released dependencies.
      if (dependency.changed !== i || dependency.slot < 0) continue
      if (dependency === own) owns++
      else size += this.#collect(dependency, raise)
    }
    this.#whole = this.#count + owns === count - this.#seen
    return size
  }

  #all(dependencies: readonly HeldDependency[], own: HeldDependency | undefined, raise: number): number {
    let size = 4 * MAX_VARINT
    for (let i = 0; i < dependencies.length; i++) {
      const dependency = dependencies[i]!
      if (dependency !== own) size += this.#collect(dependency, raise)
    }
    this.#whole = false
    return size
  }

  #settle(): void {
    if (this.#pendingIncrement === 0) return
    for (let i = 0; i < this.#lastCount; i++) this.#numbers[this.#lastSlots[i]!]! += this.#pendingIncrement
    this.#pendingIncrement = 0
  }

  /** Collects a dependency if it is new to this stream. Returns an upper bound on its size. */
  #collect(dependency: HeldDependency, raise: number): number {
    const { slot, number } = dependency
    const defined = this.#owners[slot] === dependency
    const raised = defined ? number - this.#numbers[slot]! : Number.NaN
    if (raised === 0) return 0
    const at = this.#count++
    this.#changes[at] = dependency
    if (raised !== raise || this.#lastChanges[at] !== dependency || this.#lastSlots[at] !== slot) this.#repeats = false
    return defined ? 2 * MAX_VARINT : boundOf(dependency)
  }

  /** Returns the offset after the block. */
  write(out: Buffer, start: number, { epoch, log, number, previous, again }: OutgoingStamp): number {
    const numbers = number !== this.#last + 1 || previous !== this.#last
    const newEpoch = epoch !== this.#epoch
    const repeats = this.#repeats
    const changes = repeats ? 0 : this.#count + again.length
    const flags = (newEpoch ? Head.epoch : 0) + (numbers ? Head.numbers : 0) + (repeats ? Head.repeat : 0)
    let at = writeVarint(out, start, changes * HEAD_SHIFT + flags)
    if (newEpoch) {
      at = writeVarint(out, at, epoch)
      this.#epoch = epoch
    }
    if (numbers) {
      at = writeSigned(out, at, number - this.#last - 1)
      at = writeVarint(out, at, previous === 0 ? 0 : number - previous)
    }
    this.#last = number
    this.#span = this.#whole && log !== undefined && (changes > 0 || repeats) ? log.count - this.#seen : 0
    if (log !== undefined) this.#seen = log.count
    if (repeats) {
      this.#pendingIncrement += number - this.#lastStampAt
      this.#lastStampAt = number
    } else if (changes > 0) {
      for (let i = 0; i < this.#count; i++) at = this.#writeChange(out, at, this.#changes[i]!)
      for (let i = 0; i < again.length; i++) at = writeDependency(out, writeVarint(out, at, 0), again[i]!)
      this.#remember(number, again.length === 0 ? this.#count : 0)
    }
    return at
  }

  /** Saves this stamp so that the next one can repeat it. */
  #remember(number: number, count: number): void {
    for (let i = 0; i < count; i++) this.#lastSlots[i] = this.#changes[i]!.slot
    const former = this.#lastChanges
    this.#lastChanges = this.#changes
    this.#changes = former
    this.#lastCount = count
    this.#lastStampAt = number
  }

  #writeChange(out: Buffer, start: number, dependency: HeldDependency): number {
    const { slot, number } = dependency
    let at = start
    if (this.#owners[slot] === dependency) {
      at = writeVarint(out, at, 2 * slot + 2)
      at = writeSigned(out, at, number - this.#numbers[slot]!)
    } else {
      at = writeDependency(out, writeVarint(out, at, 2 * slot + 3), dependency)
      this.#owners[slot] = dependency
    }
    this.#numbers[slot] = number
    return at
  }
}

const standalone = new Slab(16_384)

/**
 * Encodes a standalone stamp for a publication, prefixed with its destination kind. It has the form of the first stamp
 * of a stream.
 */
export function encodeStamp(kind: DestinationKind, stamp: OutgoingStamp): Uint8Array {
  const { epoch, number, previous, dependencies, own, again } = stamp
  let bound = 1 + 4 * MAX_VARINT
  let changes = again.length
  for (const dependency of again) bound += boundOf(dependency)
  for (const dependency of dependencies) {
    if (dependency === own) continue
    bound += boundOf(dependency)
    changes++
  }
  let at = standalone.reserve(bound)
  const out = standalone.buffer
  out[at++] = kind
  const numbers = number !== 1 || previous !== 0
  at = writeVarint(out, at, changes * HEAD_SHIFT + Head.epoch + (numbers ? Head.numbers : 0))
  at = writeVarint(out, at, epoch)
  if (numbers) at = writeVarint(out, writeSigned(out, at, number - 1), previous === 0 ? 0 : number - previous)
  for (const dependency of dependencies) {
    if (dependency !== own) at = writeDependency(out, writeVarint(out, at, 2 * dependency.slot + 3), dependency)
  }
  for (const dependency of again) at = writeDependency(out, writeVarint(out, at, 0), dependency)
  return standalone.commit(at)
}
