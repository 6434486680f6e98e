/** Bounds the number of stored delivery records. */

import type { Clock } from '../../base/ports.ts'
import type { Store } from '../../storage/types.ts'
import type { SendersForgottenEvent } from '../events.ts'
import { DeliveryRecord, fenceChange, loadFence, recordedPeers } from './delivery-record.ts'

const MAX_RECORDS = 16_384
/** The share of the limit that one write deletes. Finding the oldest records scans all keys of the store. */
const BATCH_SHARE = 1 / 16

export interface RecordPrunerComponents {
  clock: Pick<Clock, 'now'>
  emit: (event: SendersForgottenEvent) => void
  /** Not called before the first message arrives. */
  store: () => Store
  /** Default 16,384. */
  maxRecords?: number | undefined
}

/**
 * LRU eviction behind an epoch fence. A sender without a record must use an epoch at or above the fence. Below it, the
 * sender gets `ERR_FENCED`, starts a higher epoch, and gives up the exactly-once messages that may have been handled.
 *
 * Invariants:
 * - The fence is above the epoch of every deleted record. It is written atomically with the deletions.
 * - A record stays while its epoch is in the future, so that one wrong clock cannot fence every new sender.
 */
export class RecordPruner {
  readonly #components: RecordPrunerComponents
  readonly #isInUse: (peer: string) => boolean
  readonly #maxRecords: number
  readonly #batchSize: number
  /** Never lowered after a failed write, because a reader may have seen that write's deletions. */
  #fence = 0
  /** New senders that may arrive before the records are counted again. */
  #room = 0
  /** Records that the latest pass could not delete. */
  #pinned = 0
  #isPruning = false

  constructor(components: RecordPrunerComponents, isInUse: (peer: string) => boolean) {
    this.#components = components
    this.#isInUse = isInUse
    this.#maxRecords = components.maxRecords ?? MAX_RECORDS
    this.#batchSize = Math.ceil(this.#maxRecords * BATCH_SHARE)
  }

  /** Makes room for a sender that has no record, and resolves with the lowest epoch that it may use. */
  async admit(): Promise<number> {
    const stored = await loadFence(this.#components.store())
    this.#fence = Math.max(this.#fence, stored)
    if (--this.#room < 0 && !this.#isPruning) void this.#prune()
    return this.#fence
  }

  /** False for an epoch in the future, once as many records are pinned as the limit allows. */
  hasRoomFor(epoch: number): boolean {
    return this.#pinned < this.#maxRecords || epoch < this.#components.clock.now()
  }

  async #prune(): Promise<void> {
    const store = this.#components.store()
    const peers = recordedPeers(store)
    const excess =
      peers.length < this.#maxRecords ? [] : peers.slice(0, peers.length - this.#maxRecords + this.#batchSize)
    this.#room = this.#maxRecords - (peers.length - excess.length) - 1
    this.#isPruning = true
    try {
      let pinned = excess.length
      while (excess.length > 0) pinned -= await this.#delete(store, excess.splice(0, this.#batchSize))
      this.#pinned = pinned
    } catch {
      // The records stay until the next pass. The receiver reports a failing disk at its own next write.
    }
    this.#isPruning = false
  }

  /** Resolves with the number of deleted records. An unreadable record stays, because its epoch is unknown. */
  async #delete(store: Store, peers: readonly string[]): Promise<number> {
    const { clock, emit } = this.#components
    const candidates = await Promise.all(
      peers.map(async (peer) => {
        const record = new DeliveryRecord(peer, store)
        const version = store.version(record.key)
        return { peer, record, version, epoch: await record.storedEpoch().catch(() => Number.POSITIVE_INFINITY) }
      })
    )
    const unused = candidates.filter(
      ({ peer, record, version, epoch }) =>
        epoch < clock.now() && !this.#isInUse(peer) && store.version(record.key) === version
    )
    if (unused.length === 0) return 0
    this.#fence = Math.max(this.#fence, ...unused.map(({ epoch }) => epoch + 1))
    await store.write([fenceChange(this.#fence), ...unused.flatMap(({ record }) => record.deletions())], 'drain')
    emit({ kind: 'senders-forgotten', count: unused.length })
    return unused.length
  }
}
