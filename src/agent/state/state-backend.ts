/** Storage backends for agent state: the node's local store, or a consensus group. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock, Coordinator, DeliveryLock, SharedValue } from '../../base/ports.ts'
import type { CommitRetry, Inbound } from '../../messaging/point-to-point/inbound.ts'
import type { Store } from '../../storage/types.ts'
import { isRetryableWrite, WRITE_RETRY_MS } from '../../storage/write-retry.ts'

/** How long a message's commit is retried on a disk that refuses it, before its handler is told. */
const COMMIT_RETRY_MS = 30_000

/** What a commit acknowledges. */
export type Committed = Pick<Inbound, 'commit' | 'done'>

/**
 * `store` applies the changes if every key in `reads` still has its version. The same atomic write marks `inbound` as
 * handled, and it is then acknowledged. It fails with `ERR_CONFLICT` (synchronously if `ordered`), `ERR_STORAGE` or, if
 * replicated, `ERR_COORDINATION_TIMEOUT`.
 */
export type StateBackend = LocalStateBackend | ReplicatedStateBackend

/** The FIFO queue of each locked key of a node's local state. The first entry holds the lock. */
export type LockTable = Map<string, (() => void)[]>

/** Keeps state in the node's store, alongside the delivery records. One instance serves all agents of a node. */
export class LocalStateBackend {
  /** Writes are visible immediately and reach the disk in order. If one fails, so do all that follow it. */
  readonly ordered = true
  readonly coordinator = undefined
  readonly locks: LockTable = new Map()
  readonly #store: Store
  readonly #clock: Clock
  /** The latest write. Once it is on disk, so are all earlier ones. */
  #last: Promise<void> | undefined

  constructor(store: Store, clock: Clock) {
    this.#clock = clock
    this.#store = store
  }

  get(key: string): Promise<Uint8Array | undefined> {
    return this.#store.get(key)
  }

  version(key: string): number {
    return this.#store.version(key)
  }

  entries(prefix: string): AsyncIterable<readonly [key: string, value: Uint8Array]> {
    return this.#store.entries(prefix)
  }

  store(reads: ReadonlyMap<string, number>, changes: readonly Change[], inbound: Committed | undefined): Promise<void> {
    for (const [key, version] of reads)
      if (this.#store.version(key) !== version) {
        throw new MeshError('ERR_CONFLICT', `${key} has changed since it was read`, { details: { key } })
      }
    // A request is not delivered again, and its caller is waiting for the error.
    if (inbound === undefined) return (this.#last = this.#store.write(changes))
    const retry: CommitRetry = (write) => this.#retry(write, reads, changes)
    return inbound.commit?.(changes, retry) ?? retry(() => this.#store.write(changes)).then(() => inbound.done())
  }

  /** Repeats a failed write while every key that the commit read or writes is as it was before the first attempt. */
  async #retry(
    write: () => Promise<void>,
    reads: ReadonlyMap<string, number>,
    changes: readonly Change[]
  ): Promise<void> {
    const store = this.#store
    const before = changes.map(({ key }) => store.version(key))
    for (let waited = 0; ; waited += WRITE_RETRY_MS) {
      try {
        this.#last = write()
        return await this.#last
      } catch (error) {
        if (!isRetryableWrite(error) || waited >= COMMIT_RETRY_MS) throw error
        await sleep(this.#clock, WRITE_RETRY_MS)
        // An empty value is the marker of added or removed keys, which unrelated commits share.
        const isCurrent = (): boolean =>
          changes.every(({ key, value }, i) => value?.length === 0 || store.version(key) === before[i]) &&
          [...reads].every(([key, version]) => store.version(key) === version)
        // Another write that is about to fail must not count as a change.
        if (!isCurrent()) await this.settled()
        if (!isCurrent()) throw error
      }
    }
  }

  /** Resolves once everything readable so far is on disk. Resolves with false if one of those writes failed. */
  async settled(): Promise<boolean> {
    const last = this.#last
    try {
      await last
      return true
    } catch {
      if (this.#last === last) this.#last = undefined
      return false
    }
  }
}

/** Keeps state in a consensus group. With `delivery` and `lock`, a commit also records that delivery. */
export class ReplicatedStateBackend {
  readonly ordered = false
  readonly coordinator: Coordinator
  readonly #delivery: string | undefined
  readonly #lock: DeliveryLock | undefined
  #recorder: Pick<Coordinator, 'record'>

  constructor(coordinator: Coordinator, delivery?: string, lock?: DeliveryLock) {
    this.coordinator = this.#recorder = coordinator
    this.#delivery = delivery
    this.#lock = lock
  }

  /** The backend for one run of a handler, which waits for a quorum for as long as the run may last. */
  during(run: { readonly signal: AbortSignal }): ReplicatedStateBackend {
    return new ReplicatedStateBackend(this.coordinator.during(run), this.#delivery, this.#lock)
  }

  /** A copy that hands its commits to `recorder`. */
  through(recorder: Pick<Coordinator, 'record'>): ReplicatedStateBackend {
    const copy = new ReplicatedStateBackend(this.coordinator, this.#delivery, this.#lock)
    copy.#recorder = recorder
    return copy
  }

  read(key: string): Promise<SharedValue> {
    return this.coordinator.read(key, this.#lock)
  }

  /** A consistent snapshot, in key order. */
  list(prefix: string): Promise<(readonly [key: string, shared: SharedValue])[]> {
    return this.coordinator.list(prefix, this.#lock)
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    return (await this.read(key)).value
  }

  /** Reads only ever return committed values. */
  async settled(): Promise<boolean> {
    return true
  }

  async store(
    reads: ReadonlyMap<string, number>,
    changes: readonly Change[],
    inbound: Committed | undefined
  ): Promise<void> {
    await this.#recorder.record({ delivery: this.#delivery, lock: this.#lock, reads, changes })
    inbound?.done()
  }
}
