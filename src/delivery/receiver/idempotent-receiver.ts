/** Receiver-side deduplication: delivers each numbered message until it is handled once, and records that on disk. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Flushable, FlushScheduler } from '../../links/flow/flush-scheduler.ts'
import type { Deliver, Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { Store, WriteFailedEvent } from '../../storage/types.ts'
import { isRetryableWrite, WRITE_RETRY_MS } from '../../storage/write-retry.ts'
import type { SendersForgottenEvent } from '../events.ts'
import type { NumberedInbound } from './numbered-inbound.ts'
import { Producer, type ProducerHost } from './producer.ts'
import { RecordPruner, type RecordPrunerComponents } from './record-pruner.ts'

/** Senders cached in memory, at about 500 bytes each. Others are reloaded when they send again. */
const MAX_PRODUCERS = 1_024

/** Large enough not to fit into the last few free bytes of a full disk. */
const DISK_CHECK: readonly Change[] = [{ key: 'meta/write-check', value: new Uint8Array(512) }]

export interface IdempotentReceiverComponents extends RecordPrunerComponents {
  clock: Pick<Clock, 'after' | 'now'>
  emit: (event: WriteFailedEvent | SendersForgottenEvent) => void
  iteration: Pick<FlushScheduler, 'schedule' | 'number'>
  /** Receives the messages that are not duplicates. */
  deliver: Deliver
  /** A secret integer that keys the hash tables. */
  entropy: number
  /** Default 1,024. */
  maxProducers?: number | undefined
}

/**
 * Drives one `DedupWindow` per sender. A message is acknowledged only after it is recorded. Messages handled in one
 * event-loop iteration share a write. A commit is written at once, because the next handler must see it.
 */
export class IdempotentReceiver implements ProducerHost, Flushable {
  readonly entropy: number
  readonly deliver: Deliver
  readonly pruner: RecordPruner
  failing = false
  readonly #components: IdempotentReceiverComponents
  /** Producers with handled messages whose record failed to be written. */
  readonly #unrecorded = new Set<Producer>()
  #retryTimer: Timer | undefined
  readonly #producers = new Map<string, Producer>()
  #gathering: Producer[] = []
  #flushedIn = -1
  /** Pending writes. */
  #writes = 0
  #quiet: PromiseWithResolvers<void> | undefined

  constructor(components: IdempotentReceiverComponents) {
    this.#components = components
    this.entropy = components.entropy
    this.deliver = components.deliver
    this.pruner = new RecordPruner(components, (peer) => this.#producers.has(peer))
  }

  get store(): Store {
    return this.#components.store()
  }

  /** The number of cached senders. */
  get size(): number {
    return this.#producers.size
  }

  /** The message must have a sequence number. */
  receive(inbound: Inbound): void {
    const { peer } = inbound
    let producer = this.#producers.get(peer)
    if (producer === undefined) {
      if (this.#producers.size >= (this.#components.maxProducers ?? MAX_PRODUCERS)) this.#evict()
      producer = new Producer(peer, this)
      this.#producers.set(peer, producer)
    }
    producer.receive(inbound)
  }

  /** Resolves once all that was handled is recorded, or one more attempt to record it has failed. */
  quiet(): Promise<void> {
    this.#retry()
    if (this.#writes === 0 && this.#gathering.length === 0) return Promise.resolve()
    this.#quiet ??= Promise.withResolvers()
    return this.#quiet.promise
  }

  /**
   * Evicts an idle sender by the clock algorithm (Corbató, "A Paging Experiment with the Multics System", 1968). If all
   * are busy, the cache exceeds its limit.
   */
  #evict(): void {
    for (let round = 0; round < 2; round++) {
      for (const [peer, producer] of this.#producers) {
        if (producer.idle && !producer.used) {
          this.#producers.delete(peer)
          return
        }
        producer.used = false
      }
    }
  }

  // ---- ProducerHost ------------------------------------------------------------------------------------------------

  gathered(producer: Producer): void {
    if (this.#gathering.push(producer) === 1) this.#components.iteration.schedule(this, this.#flushedIn)
  }

  retryLater(producer: Producer): void {
    this.#unrecorded.add(producer)
    this.#retryTimer ??= this.#components.clock.after(WRITE_RETRY_MS, () => this.#retry())
  }

  #retry(): void {
    this.#retryTimer?.cancel()
    this.#retryTimer = undefined
    const producers = [...this.#unrecorded]
    this.#unrecorded.clear()
    if (producers.length > 0) this.write(producers, NOTHING).catch(() => {})
  }

  checkDisk(): Promise<MeshError | undefined> {
    return this.#stored([], DISK_CHECK)
  }

  lost(producer: Producer): void {
    this.#producers.delete(producer.peer)
  }

  flush(): void {
    this.#flushedIn = this.#components.iteration.number
    const producers = this.#gathering
    this.#gathering = []
    // Each producer deals with its own failure.
    this.write(producers, NOTHING).catch(() => {})
  }

  async write(producers: readonly Producer[], changes: readonly Change[], committing?: NumberedInbound): Promise<void> {
    const taken: [Producer, NumberedInbound[]][] = []
    for (const producer of producers) {
      const deliveries = producer.take()
      // A commit may already have written the batch.
      if (deliveries.length > 0) taken.push([producer, deliveries])
    }
    this.#writes++
    const failure = await this.#stored(taken, changes)
    this.#writes--
    for (const [producer, deliveries] of taken) {
      if (failure === undefined) producer.acknowledge(deliveries)
      else producer.fail(deliveries, failure, committing)
    }
    this.#notifyIdle()
    if (failure !== undefined) throw failure
  }

  /** Submits the write synchronously. Resolves with its error, if any. */
  async #stored(
    taken: readonly [Producer, NumberedInbound[]][],
    changes: readonly Change[]
  ): Promise<MeshError | undefined> {
    try {
      const records: Change[] = []
      for (const [producer, deliveries] of taken) records.push(...producer.changes(deliveries))
      const all = [...changes, ...records]
      if (all.length === 0) return undefined
      const stored = this.store.write(all)
      for (const [producer] of taken) producer.written()
      await stored
      this.failing = false
      return undefined
    } catch (error) {
      const { code, message } = error as MeshError
      if (!this.failing && isRetryableWrite(error))
        this.#components.emit({ kind: 'storage-write-failed', code, message })
      this.failing = true
      return error as MeshError
    }
  }

  #notifyIdle(): void {
    if (this.#quiet === undefined || this.#writes > 0 || this.#gathering.length > 0) return
    this.#quiet.resolve()
    this.#quiet = undefined
  }
}

const NOTHING: readonly Change[] = []
