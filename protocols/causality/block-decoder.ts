import { Cursor } from '../envelope/bytes/varint.ts'
import { MeshError } from '../errors.ts'
import { HEAD_SHIFT, Head } from './block.ts'
import { DestinationKind, MAX_CHANGES, MAX_SLOTS } from './constants.ts'
import { type ReceivedDependency, readDependency } from './dependency.ts'
import type { HeardDependency, IncomingStamp, Keeper } from './messages.ts'

/** Decodes the causal stamps of one stream direction and holds the latest one. Invalid input throws `ERR_MALFORMED`. */
export class BlockDecoder implements IncomingStamp {
  epoch = 0
  number = 0
  previous = 0
  count = 0
  source: unknown
  repeats = false
  /** Size of the last non-empty stamp. 0 if it had a slotless dependency, because such a stamp cannot be repeated. */
  told = 0
  elsewhere = false
  keeper: Keeper | undefined
  readonly #changes: ReceivedDependency[] = []
  /** The message number of the last non-empty stamp, and the increment not yet applied to its dependencies. */
  #lastStampAt = 0
  #pendingIncrement = 0
  readonly #slots: (ReceivedDependency | undefined)[] = []

  read(cursor: Cursor): void {
    const head = cursor.varint()
    this.count = (head - (head % HEAD_SHIFT)) / HEAD_SHIFT
    if (this.count > MAX_CHANGES)
      throw new MeshError('ERR_MALFORMED', `causal stamp has too many dependencies: ${this.count}`)
    if ((head & Head.epoch) !== 0) {
      this.epoch = cursor.varint()
      this.source = undefined
    }
    const last = this.number
    if ((head & Head.numbers) === 0) {
      this.number = last + 1
      this.previous = last
    } else {
      this.number = last + 1 + cursor.signed()
      const back = cursor.varint()
      this.previous = back === 0 ? 0 : this.number - back
    }
    if (this.number < 1 || this.previous < 0 || this.epoch === 0)
      throw new MeshError('ERR_MALFORMED', 'causal stamp has an invalid epoch or sequence number')
    this.repeats = (head & Head.repeat) !== 0
    if (this.repeats) this.#repeat()
    else if (this.count > 0) this.#readChanges(cursor)
  }

  #repeat(): void {
    if (this.count > 0 || this.told === 0)
      throw new MeshError('ERR_MALFORMED', 'causal stamp repeats a stamp that cannot be repeated')
    this.#pendingIncrement += this.number - this.#lastStampAt
    this.count = this.told
    this.#lastStampAt = this.number
  }

  #readChanges(cursor: Cursor): void {
    this.keeper?.settle()
    const { changes } = this
    this.elsewhere = false
    this.told = this.count
    this.#lastStampAt = this.number
    for (let i = 0; i < this.count; i++) changes[i] = this.#change(cursor)
  }

  get changes(): HeardDependency[] {
    if (this.#pendingIncrement !== 0) {
      for (let i = 0; i < this.told; i++) this.#changes[i]!.number += this.#pendingIncrement
      this.#pendingIncrement = 0
    }
    return this.#changes
  }

  #change(cursor: Cursor): ReceivedDependency {
    const code = cursor.varint()
    if (code === 0) {
      this.told = 0
      return readDependency(cursor)
    }
    // Check before shifting: bit operations truncate to 32 bits, and negative slots would bypass the table limit.
    if (code < 2 || code > 2 * MAX_SLOTS + 1)
      throw new MeshError('ERR_MALFORMED', `causal stamp has an invalid change code: ${code}`)
    const slot = (code >> 1) - 1
    if (code % 2 === 1) return (this.#slots[slot] = readDependency(cursor))
    const dependency = this.#slots[slot]
    if (dependency === undefined) throw new MeshError('ERR_MALFORMED', `slot ${slot} holds no dependency`)
    dependency.number += cursor.signed()
    return dependency
  }
}

/** Throws `ERR_MALFORMED`. */
export function decodeStamp(block: Uint8Array): { kind: DestinationKind; stamp: IncomingStamp } {
  const cursor = new Cursor().open(block)
  const kind = cursor.varint()
  if (kind > DestinationKind.broadcastBoth) throw new MeshError('ERR_MALFORMED', `unknown destination kind ${kind}`)
  const stamp = new BlockDecoder()
  stamp.read(cursor)
  return { kind: kind as DestinationKind, stamp }
}
