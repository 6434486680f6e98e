/** The sender's epoch and per-peer sequence numbers, with their reservations on disk. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { ProducerSequence } from '../../../../protocols/point-to-point/codec.ts'
import type { Change } from '../../../base/core/change.ts'
import { RETRY_MAX } from '../../../base/core/retry.ts'
import type { Clock } from '../../../base/ports.ts'
import type { Store } from '../../../storage/types.ts'
import { type Claim, SequenceAllocator } from '../../core/sequence-allocator.ts'
import { firstNumber, SequenceHistory, type StoredHistory } from '../../core/sequence-history.ts'
import type { SequenceResetEvent } from '../../events.ts'
import type { Numbering } from './numbering.ts'

const EPOCH = 'meta/epoch'
const PREFIX = 'numbers/'
const HISTORY_PREFIX = 'sequence-history/'

export interface ProducerSequencesComponents {
  store: () => Store
  clock: Clock
  random: () => number
  emit: (event: SequenceResetEvent) => void
}

interface Sequence {
  readonly peer: string
  readonly allocator: SequenceAllocator
  readonly history: SequenceHistory
  /** False if the history is certainly not in the store. */
  mayBeStored: boolean
}

/** This node's producer sequences, one per receiving host, and their stored state. */
export class ProducerSequences {
  readonly #components: ProducerSequencesComponents
  readonly #store: () => Store
  readonly #byPeer = new Map<string, Sequence>()
  /** The last lookup, which is repeated several times per message. */
  #last: Sequence | undefined
  /** Reservations that are being written. */
  readonly #securing = new Map<string, Promise<void>>()
  /** When the store was created, in wall-clock ms. */
  #epoch = 0
  /** The store's age in ms when this process opened it. Undefined if this process created it. */
  #age: number | undefined

  constructor(components: ProducerSequencesComponents) {
    this.#components = components
    this.#store = components.store
  }

  async load(): Promise<void> {
    const now = Math.floor(this.#components.clock.now())
    const known = await this.#store().get(EPOCH)
    if (known === undefined) {
      this.#epoch = now
      await this.#store().write([{ key: EPOCH, value: numeral(this.#epoch) }])
    } else {
      this.#epoch = Number(Buffer.from(known).toString())
      this.#age = now - this.#epoch
    }
    for await (const [key, value] of this.#store().entries(PREFIX)) {
      const peer = key.slice(PREFIX.length)
      const history = await this.#store().get(HISTORY_PREFIX + peer)
      this.#open(peer, Number(Buffer.from(value).toString()), history && JSON.parse(Buffer.from(history).toString()))
    }
  }

  for(peer: string): SequenceAllocator {
    return this.#sequenceOf(peer).allocator
  }

  history(peer: string): SequenceHistory {
    return this.#sequenceOf(peer).history
  }

  /** Counts a transmission under the number and returns the position to send with it. */
  transmit(peer: string, claim: Claim): ProducerSequence {
    const { allocator, history } = this.#sequenceOf(peer)
    claim.transmissions++
    return { epoch: history.epochOf(claim.at), number: claim.at, floor: allocator.floor }
  }

  /** The receiver has acknowledged the message's number. */
  verify({ claim, peer }: Numbering): void {
    if (claim === undefined || !this.history(peer).verify(claim.at)) return
    if (claim.restored) this.#storeVerified(peer, this.for(peer).restore(claim.at))
    else this.#store().writeLater(this.#historyChanges(peer))
  }

  /**
   * Keeps the floor within an earlier process's run until its verification is on disk. After a crash the run would be
   * probed again, and a receiver whose floor had passed it would answer as if another copy had used the probe's number.
   */
  #storeVerified(peer: string, held: Claim): void {
    const retry = (error: MeshError): void => {
      if (error.details?.['reason'] === 'closed') return
      this.#components.clock.after(RETRY_MAX, () => this.#storeVerified(peer, held))
    }
    this.#store()
      .write(this.#historyChanges(peer))
      .then(() => this.for(peer).settle(held), retry)
  }

  /** Another copy of this store has been running, so any receiver may have seen its numbers. */
  distrust(): void {
    this.#age ??= 0
    for (const { peer, allocator, history } of this.#byPeer.values()) {
      history.distrust(allocator.skip())
      this.#store().writeLater(this.#historyChanges(peer))
    }
  }

  /**
   * Ensures that later numbers have a higher epoch than this collided one. Returns false if no epoch is left to try.
   */
  supersede(peer: string, claim: Claim): boolean {
    const { allocator, history } = this.#sequenceOf(peer)
    if (history.isSuperseded(claim.at)) return true
    if (!history.mayReset) return false
    const { clock, random, emit } = this.#components
    history.reset(allocator.skip(), Math.floor(clock.now()), random)
    const message =
      'The peer has received messages from another copy of this data folder, which was restored or cloned, ' +
      'or it has deleted its oldest records of senders. Sending continues with new sequence numbers.'
    emit({ kind: 'sequence-reset', peer, message })
    return true
  }

  #sequenceOf(peer: string): Sequence {
    if (this.#last?.peer !== peer) this.#last = this.#byPeer.get(peer) ?? this.#open(peer, 1, undefined)
    return this.#last
  }

  #open(peer: string, bound: number, stored: StoredHistory | undefined): Sequence {
    // The history can reach the disk without the reservation that follows it.
    const used = Math.max(bound, stored?.epochStart ?? 0)
    const first = this.#age === undefined ? used : firstNumber(used, this.#age, this.#components.random)
    const allocator = new SequenceAllocator(bound, first)
    // An in-memory store ends with the process, so it needs no reservations.
    if (!this.#store().durable) allocator.confirm(Number.POSITIVE_INFINITY)
    const history = new SequenceHistory(this.#epoch, first, stored)
    const sequence = { peer, allocator, history, mayBeStored: this.#age !== undefined }
    this.#byPeer.set(peer, sequence)
    return sequence
  }

  /** Releases both numbers of a message that is settled or was never sent. */
  release(numbering: Numbering): void {
    const { claim, peer } = numbering
    if (claim !== undefined) this.for(peer).settle(claim)
    this.forgetFormer(numbering)
  }

  /** Releases the stored number after its record has been replaced. */
  forgetFormer({ storedClaim, storedPeer }: Numbering): void {
    if (storedClaim !== undefined) this.for(storedPeer).settle(storedClaim)
  }

  /** Releases the current number before renumbering, unless it is the stored one, to which a crash would revert. */
  abandon({ claim, peer, storedClaim }: Numbering): void {
    if (claim !== undefined && claim !== storedClaim) this.for(peer).settle(claim)
  }

  /** Appends a reservation to `changes` if one is needed. Report the write's result through `done` or `failed`. */
  reserve(peer: string, changes: Change[]): Reservation | undefined {
    const allocator = this.for(peer)
    const bound = allocator.reserve()
    if (bound === undefined) return undefined
    changes.push({ key: PREFIX + peer, value: numeral(bound) })
    changes.push(...this.#historyChanges(peer))
    return { done: () => allocator.confirm(bound), failed: () => allocator.failed() }
  }

  #historyChanges(peer: string): Change[] {
    const sequence = this.#sequenceOf(peer)
    const key = HISTORY_PREFIX + peer
    const stored = sequence.history.toStored(sequence.allocator.floor, sequence.allocator.reserved)
    sequence.mayBeStored ||= stored !== undefined
    if (stored !== undefined) return [{ key, value: Buffer.from(JSON.stringify(stored)) }]
    return !sequence.mayBeStored || this.#store().version(key) === 0 ? [] : [{ key, value: undefined }]
  }

  /** Stores a reservation for messages that have no record of their own. Rejects with `ERR_STORAGE`. */
  secured(peer: string): Promise<void> {
    const under = this.#securing.get(peer)
    if (under !== undefined) return under
    const changes: Change[] = []
    // Repeat any reservation that is pending in another write, instead of tracking that write.
    this.for(peer).failed()
    const reservation = this.reserve(peer, changes)
    if (reservation === undefined) return Promise.resolve()
    const written = this.#store()
      .write(changes)
      .then(reservation.done, (error: unknown) => {
        reservation.failed()
        throw error
      })
    const securing = written.finally(() => {
      if (this.#securing.get(peer) === securing) this.#securing.delete(peer)
    })
    this.#securing.set(peer, securing)
    return securing
  }
}

export interface Reservation {
  done(): void
  failed(): void
}

/** Decimal text, which is readable when inspecting the store. */
function numeral(value: number): Uint8Array {
  return Buffer.from(String(value))
}
