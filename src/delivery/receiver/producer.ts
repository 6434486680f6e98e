/** The receiver's state for one sender of numbered messages: duplicate checks and the writes of its record. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { CommitRetry, Deliver, Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { Store } from '../../storage/types.ts'
import { isRetryableWrite } from '../../storage/write-retry.ts'
import type { DedupWindow } from '../core/dedup-window.ts'
import { DeliveryRecord } from './delivery-record.ts'
import { type DeliveryRecorder, NumberedInbound } from './numbered-inbound.ts'
import type { RecordPruner } from './record-pruner.ts'

export interface ProducerHost {
  readonly store: Store
  /** A secret integer that keys the hash tables. */
  readonly entropy: number
  readonly deliver: Deliver
  readonly pruner: RecordPruner
  /** Schedules a write for the producer's handled messages. */
  gathered(producer: Producer): void
  /** Its handled messages could not be recorded. The write is to be tried again later. */
  retryLater(producer: Producer): void
  /** Whether the latest write failed. */
  readonly failing: boolean
  /** Tries a small write. Resolves with its error, if any. */
  checkDisk(): Promise<MeshError | undefined>
  /** Writes all that the producers have gathered, with the `changes` of `committing`. Rejects with `ERR_STORAGE`. */
  write(producers: readonly Producer[], changes: readonly Change[], committing?: NumberedInbound): Promise<void>
  /** Evicts a producer whose record could not be read. */
  lost(producer: Producer): void
}

/**
 * The record is loaded at the first message, and later ones wait in order meanwhile.
 *
 * Invariant: every handled message is in `#gathered`, in a pending write or in the store.
 */
export class Producer implements DeliveryRecorder {
  readonly peer: string
  readonly #record: DeliveryRecord
  readonly #host: ProducerHost
  #deliveries: DedupWindow<NumberedInbound> | undefined
  #waiting: Inbound[] = []
  #gathered: NumberedInbound[] = []
  /** Unsettled deliveries, including those of earlier epochs. */
  #open = 0
  /** Pending writes of its record, and the store version of the latest. */
  #writes = 0
  #version = 0
  /** The reference bit for clock eviction. */
  used = true

  constructor(peer: string, host: ProducerHost) {
    this.peer = peer
    this.#record = new DeliveryRecord(peer, host.store)
    this.#host = host
    void this.#load()
  }

  /** Whether it can be evicted without losing state. */
  get idle(): boolean {
    return this.#deliveries !== undefined && this.#open === 0 && this.#waiting.length === 0
  }

  receive(inbound: Inbound): void {
    this.used = true
    const deliveries = this.#deliveries
    if (deliveries !== undefined && this.#waiting.length === 0 && !this.#host.failing) {
      this.#classify(deliveries, inbound)
      return
    }
    inbound.detach()
    if (this.#waiting.push(inbound) === 1 && deliveries !== undefined) void this.#admitWaiting(deliveries)
  }

  /** New messages are refused while the disk refuses writes, because their outcome could not be recorded. */
  async #admitWaiting(deliveries: DedupWindow<NumberedInbound>): Promise<void> {
    const failure = this.#host.failing ? await this.#host.checkDisk() : undefined
    for (const inbound of this.#waiting.splice(0)) this.#classify(deliveries, inbound, failure)
  }

  async #load(): Promise<void> {
    const { store, entropy, pruner } = this.#host
    let deliveries: DedupWindow<NumberedInbound>
    try {
      deliveries = await this.#record.load(entropy, () => pruner.admit())
    } catch (error) {
      // The next message retries the load.
      this.#host.lost(this)
      for (const inbound of this.#waiting) inbound.refuse(error)
      return
    }
    this.#version = store.version(this.#record.key)
    this.#deliveries = deliveries
    await this.#admitWaiting(deliveries)
  }

  #classify(deliveries: DedupWindow<NumberedInbound>, inbound: Inbound, diskFailure?: MeshError): void {
    const position = inbound.position!
    if (position.epoch > deliveries.epoch && !this.#host.pruner.hasRoomFor(position.epoch)) {
      const message = `Epoch ${position.epoch} of sender ${inbound.peer} is in the future, like those of too many other senders. Check both clocks.`
      inbound.refuse(new MeshError('ERR_LIMIT', message))
      return
    }
    switch (deliveries.begin(position)) {
      case 'new': {
        if (diskFailure !== undefined) {
          inbound.refuse(diskFailure)
          break
        }
        const delivery = new NumberedInbound(inbound, position, this)
        this.#open++
        deliveries.start(delivery)
        this.#host.deliver(delivery)
        break
      }
      case 'under-way':
        deliveries.inFlight(position.number)!.join(inbound)
        break
      case 'done':
        inbound.again()
        break
      case 'fenced': {
        const message = `Epoch ${position.epoch} of sender ${inbound.peer} has been replaced by a newer one, or is older than the receiver's records.`
        inbound.refuse(new MeshError('ERR_FENCED', message))
        break
      }
      case 'full': {
        const message = `Sender ${inbound.peer} has too many unsettled sequence numbers. Replay or drop its dead letters.`
        inbound.refuse(new MeshError('ERR_LIMIT', message))
      }
    }
  }

  // ---- DeliveryRecorder --------------------------------------------------------------------------------------------

  record(delivery: NumberedInbound): void {
    if (this.#gathered.push(delivery) === 1) this.#host.gathered(this)
  }

  commit(delivery: NumberedInbound, changes: readonly Change[], retry?: CommitRetry): Promise<void> {
    const write = (): Promise<void> => {
      this.#gathered.push(delivery)
      return this.#host.write([this], changes, delivery)
    }
    return (retry === undefined ? write() : retry(write)).catch((error: unknown) => {
      this.#reject(delivery, error)
      throw error
    })
  }

  refused(delivery: NumberedInbound): void {
    this.#end(delivery)
  }

  /** Takes the batch. The caller must follow with `changes`, `written` and `acknowledge`, or with `fail`. */
  take(): NumberedInbound[] {
    const gathered = this.#gathered
    if (gathered.length === 0) return gathered
    this.#gathered = []
    this.#writes++
    return gathered
  }

  /**
   * The writes that mark these deliveries as done. Throws `ERR_STORAGE` if an earlier write failed and has not been
   * rolled back here yet, because recording its deliveries would lose them.
   */
  changes(deliveries: readonly NumberedInbound[]): Change[] {
    if (this.#host.store.version(this.#record.key) !== this.#version) {
      throw new MeshError('ERR_STORAGE', 'An earlier write failed.', { details: { reason: 'behind' } })
    }
    for (const delivery of deliveries) this.#deliveries!.done(delivery)
    return this.#record.changes(this.#deliveries!, deliveries)
  }

  /** Call once the record is submitted to the store. */
  written(): void {
    this.#version = this.#host.store.version(this.#record.key)
    this.#record.submitted()
  }

  /** Call once the record is on disk. */
  acknowledge(deliveries: readonly NumberedInbound[]): void {
    this.#ended()
    for (const delivery of deliveries) {
      this.#end(delivery)
      delivery.acknowledge()
    }
  }

  /**
   * The write failed. Messages whose handlers have returned stay in progress until a later write records them.
   * `committing` must not be recorded without its changes, so `commit` decides about it.
   */
  fail(deliveries: readonly NumberedInbound[], error: unknown, committing: NumberedInbound | undefined): void {
    this.#ended()
    this.#record.failed()
    for (const delivery of deliveries) {
      this.#deliveries!.undone(delivery)
      if (delivery === committing) continue
      if (isRetryableWrite(error)) this.#gathered.push(delivery)
      else this.#reject(delivery, error)
    }
    if (this.#gathered.length > 0) this.#host.retryLater(this)
  }

  #reject(delivery: NumberedInbound, error: unknown): void {
    this.#end(delivery)
    delivery.reject(error)
  }

  #ended(): void {
    if (--this.#writes === 0) this.#version = this.#host.store.version(this.#record.key)
  }

  #end(delivery: NumberedInbound): void {
    this.#open--
    this.#deliveries!.end(delivery)
  }
}
