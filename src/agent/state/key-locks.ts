/** Locks the keys that a handler has read after its commit conflicted, so that its next run is the last. */

import { MeshError } from '../../../protocols/errors.ts'
import { hashText } from '../../base/core/hash.ts'
import { aborted } from '../../base/deadline.ts'
import type { Clock, CoordinatedStep, Coordinator, DeliveryLock, Timer } from '../../base/ports.ts'
import type { StateChange } from '../types.ts'
import { type AgentStateStore, reservedPrefixOf } from './state.ts'
import type { LockTable, StateBackend } from './state-backend.ts'

/** A handler that has read more keys locks the agent's whole state. */
const MAX_LOCKS = 16
/** A commit to replicated state waits for the locks of at most this many of its keys, which bounds its size. */
const MAX_CHECKED = 64
/** Locks are held for at most this long, plus `HOLD_FACTOR` times the duration of the previous run. */
const HOLD_MS = 10_000
const HOLD_FACTOR = 4

interface KeyLocksComponents {
  readonly clock: Clock
  /** The prefix of the agent's storage keys. As a key, it stands for the agent's whole state. */
  readonly prefix: string
  readonly run: LockingRun
}

export interface LockingRun {
  readonly signal: AbortSignal
  /** How long a commit waits for another run's locks before it ignores them, in ms. Undefined for no limit. */
  readonly maxLockWait?: number | undefined
}

/** Creates the key locks for the runs of one message. */
export function keyLocksOf(host: { name: string; clock: Clock; state: AgentStateStore }, run: LockingRun): KeyLocks {
  const { name, clock } = host
  const { prefix, stateBackend } = host.state
  if (stateBackend.ordered) return new LocalKeyLocks({ clock, prefix, run }, stateBackend.locks)
  return new ReplicatedKeyLocks({ clock, prefix, run }, stateBackend.coordinator, name)
}

/**
 * The pessimistic fallback of an optimistic transaction, for the runs of one message. The commits of other messages wait
 * for a locked key. Locks only save runs: the versions of the keys keep the state correct without them.
 *
 * Locks are taken in sorted order, and only while none is held, so two runs cannot deadlock on them. A rerun therefore
 * waits for no other lock. Its hold is limited in time, because its handler may hang or await a blocked message.
 */
export abstract class KeyLocks {
  protected readonly components: KeyLocksComponents
  protected names: readonly string[] = []
  /** The locks are held for a rerun, and not only for a commit that had to wait. */
  protected isRerun = false
  #held: DeliveryLock[] = []
  #limit: Timer | undefined
  #startedAt: number

  constructor(components: KeyLocksComponents) {
    this.components = components
    this.#startedAt = components.clock.monotonic()
  }

  /** Waits for the locks of the storage keys that a run has read. Rejects if the run is aborted. */
  async lock(reads: readonly string[]): Promise<void> {
    const { clock, prefix } = this.components
    const keys = reads.length > MAX_LOCKS || reads.includes(prefix) ? [prefix] : reads
    const names = keys.map((key) => this.nameOf(key))
    await this.take(names, true)
    this.#startedAt = clock.monotonic()
  }

  /** Returns a promise if a commit of these changes to local state must first wait for another message. */
  admit(_changes: readonly StateChange[]): Promise<unknown> | undefined {
    return undefined
  }

  /** Returns a backend whose commits to replicated state wait for other messages. */
  guard(backend: StateBackend): StateBackend {
    return backend
  }

  /** Never rejects. */
  release(): Promise<void> | undefined {
    if (this.#held.length === 0) return undefined
    const held = this.#held
    const unlock = (): void => {
      for (const lock of held) void lock.release()
    }
    const unmarked = this.unmark()
    this.#limit?.cancel()
    this.#held = []
    this.names = []
    this.isRerun = false
    return unmarked === undefined ? void unlock() : unmarked.then(unlock, unlock)
  }

  /** Replaces the held locks. Returns false if the group could not grant them, or not in time. */
  protected async take(wanted: readonly string[], isRerun: boolean): Promise<boolean> {
    const { clock, run } = this.components
    const holdMs = HOLD_MS + HOLD_FACTOR * (clock.monotonic() - this.#startedAt)
    const names = [...new Set(wanted)].sort()
    const maxWait = isRerun ? undefined : run.maxLockWait
    const late = new AbortController()
    const timer = maxWait === undefined ? undefined : clock.after(maxWait, () => late.abort())
    const signal = timer === undefined ? run.signal : AbortSignal.any([run.signal, late.signal])
    this.#limit?.cancel()
    try {
      if (names.length !== this.names.length || names.some((name, i) => name !== this.names[i])) {
        await this.release()
        for (const name of names) this.#held.push(await this.acquire(name, signal))
        this.names = names
      }
      if (names.length === 0) return true
      this.isRerun = isRerun
      if (isRerun) await this.mark()
      this.#limit = clock.after(holdMs, () => void this.release())
      return true
    } catch {
      void this.release()
      if (run.signal.aborted) throw run.signal.reason
      return false
    } finally {
      timer?.cancel()
    }
  }

  protected abstract nameOf(storeKey: string): string
  protected abstract acquire(name: string, signal: AbortSignal): Promise<DeliveryLock>

  /** Makes other commits wait for the held locks. */
  protected async mark(): Promise<void> {}

  protected unmark(): Promise<void> | undefined {
    return undefined
  }
}

class LocalKeyLocks extends KeyLocks {
  readonly #table: LockTable

  constructor(components: KeyLocksComponents, table: LockTable) {
    super(components)
    this.#table = table
  }

  override admit(changes: readonly StateChange[]): Promise<unknown> | undefined {
    if (this.#table.size === 0 || this.isRerun || !Array.isArray(changes) || changes.length === 0) return undefined
    const { prefix, run } = this.components
    const locked = [prefix, ...changes.map((change) => prefix + change?.key)].filter((key) => this.#table.has(key))
    return locked.length === 0 || run.signal.aborted ? undefined : this.take(locked, false)
  }

  protected nameOf(storeKey: string): string {
    return storeKey
  }

  protected acquire(name: string, signal: AbortSignal): Promise<DeliveryLock> {
    return new Promise((resolve, reject) => {
      if (signal.aborted) return reject(aborted(signal))
      const queue = this.#table.get(name) ?? []
      const release = async (): Promise<void> => {
        queue.shift()
        if (queue.length === 0) this.#table.delete(name)
        else queue[0]!()
      }
      const grant = (): void => {
        signal.removeEventListener('abort', leave)
        resolve({ release })
      }
      const leave = (): void => {
        queue.splice(queue.indexOf(grant), 1)
        reject(aborted(signal))
      }
      this.#table.set(name, queue)
      if (queue.push(grant) === 1) grant()
      else signal.addEventListener('abort', leave)
    })
  }
}

const EMPTY = new Uint8Array(0)

/**
 * A rerun holds a lease in the group for each key, and stores a marker of the same name. Other commits list the markers
 * of their keys as absent reads, so the check costs no round trip and needs no support from the voters. The marker of a
 * dead holder is deleted by the next commit, once the lease has expired.
 */
class ReplicatedKeyLocks extends KeyLocks {
  readonly #coordinator: Coordinator
  readonly #markers: string

  constructor(components: KeyLocksComponents, coordinator: Coordinator, agent: string) {
    super(components)
    this.#coordinator = coordinator.during(components.run)
    this.#markers = reservedPrefixOf(agent)
  }

  /** A name such as "#" has no second spelling, and its agent stays optimistic. */
  get #isEnabled(): boolean {
    return this.#markers !== this.components.prefix
  }

  override async lock(reads: readonly string[]): Promise<void> {
    if (this.#isEnabled) await super.lock(reads)
  }

  override guard(backend: StateBackend): StateBackend {
    return backend.ordered || !this.#isEnabled ? backend : backend.through(this)
  }

  /** Commits the step once no other message has locked a key that it changes, and releases the held locks. */
  async record(step: CoordinatedStep): Promise<void> {
    const { prefix, run } = this.components
    const keys =
      this.isRerun || step.changes.length === 0 ? [] : [{ key: prefix }, ...step.changes.slice(0, MAX_CHECKED)]
    let checked = keys.map(({ key }) => this.nameOf(key))
    for (;;) {
      const { names } = this
      // The group reports the first conflict, so the handler's own reads come first.
      const reads = new Map(step.reads)
      for (const name of checked) if (!names.includes(name)) reads.set(name, 0)
      try {
        await this.#coordinator.record({ ...step, reads, changes: [...step.changes, ...this.#markersWith(undefined)] })
        this.isRerun = false
        return this.release()
      } catch (error) {
        const isConflict = error instanceof MeshError && error.code === 'ERR_CONFLICT'
        const locked = isConflict ? checked.find((name) => error.message === `${name} has changed`) : undefined
        if (locked === undefined) throw error
        if (run.signal.aborted || !(await this.take([...this.names, locked], false))) checked = []
      }
    }
  }

  protected nameOf(storeKey: string): string {
    return `${this.#markers}lock-${hashText(storeKey).toString(36)}`
  }

  protected acquire(name: string, signal: AbortSignal): Promise<DeliveryLock> {
    return this.#coordinator.acquire({ delivery: name }, { signal, timeout: Number.POSITIVE_INFINITY })
  }

  protected override mark(): Promise<void> {
    return this.#store(EMPTY)
  }

  protected override unmark(): Promise<void> | undefined {
    return this.isRerun ? this.#store(undefined) : undefined
  }

  #store(value: Uint8Array | undefined): Promise<void> {
    const changes = this.#markersWith(value)
    return this.#coordinator.record({ delivery: undefined, lock: undefined, reads: new Map(), changes })
  }

  #markersWith(value: Uint8Array | undefined): CoordinatedStep['changes'] {
    return this.names.map((key) => ({ key, value }))
  }
}
