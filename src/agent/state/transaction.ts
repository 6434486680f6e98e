import type { Payload } from '../../../protocols/envelope/message/message.ts'
import type { Change } from '../../base/core/change.ts'
import type { JobOutput } from '../../messaging/point-to-point/inbound.ts'
import { checkArguments } from '../../messaging/wrong-argument.ts'
import type { AgentState, StateChange } from '../types.ts'
import type { AgentStateStore } from './state.ts'
import type { Committed, StateBackend } from './state-backend.ts'

export type CommitGuard = (store: (stateBackend?: StateBackend) => Promise<void>) => Promise<void>

/**
 * An optimistic transaction on agent state. It commits only if nothing that it read has changed (Kung and Robinson, "On
 * Optimistic Methods for Concurrency Control", 1981). The first committer wins, so one always makes progress.
 */
export class Transaction implements AgentState {
  readonly #space: AgentStateStore
  readonly #stateBackend: StateBackend
  readonly #early: boolean
  /** The version of each storage key at its first read. It is taken no later than the value, so no change is missed. */
  readonly #reads = new Map<string, number>()
  /** The storage keys that had been read at the last `reset`. */
  lastReads: readonly string[] = NO_KEYS

  /**
   * `stateBackend` overrides the state's backend. `early` allows reading unsynced writes, which is safe for a commit
   * because it fails with them, but not for a reply.
   */
  constructor(space: AgentStateStore, stateBackend: StateBackend = space.stateBackend, early = true) {
    this.#space = space
    this.#stateBackend = stateBackend
    this.#early = early
  }

  /** Whether a commit is visible to readers immediately. */
  get ordered(): boolean {
    return this.#stateBackend.ordered
  }

  async get(key: string): Promise<Payload | undefined> {
    const stateBackend = this.#stateBackend
    const storeKey = checkArguments(() => this.#space.storeKey(key))
    if (stateBackend.ordered) {
      this.#note(storeKey, stateBackend.version(storeKey))
      return this.#early ? this.#space.peek(key) : this.#space.get(key)
    }
    const { value, version } = await this.#space.read(storeKey, stateBackend)
    this.#found(storeKey, version)
    return value
  }

  async *entries(): AsyncGenerator<readonly [key: string, value: Payload]> {
    const stateBackend = this.#stateBackend
    const { prefix } = this.#space
    this.#space.onUse?.()
    if (stateBackend.ordered) {
      this.#note(prefix, stateBackend.version(prefix))
      for await (const key of this.#space.keys(stateBackend)) {
        const value = await this.get(key)
        if (stateBackend.version(this.#space.storeKey(key)) !== 0) yield [key, value]
      }
      return
    }
    const { version: keys, values } = await this.#space.list(stateBackend)
    this.#found(prefix, keys)
    for (const { storeKey, key, value, version } of values) {
      this.#found(storeKey, version)
      yield [key, value]
    }
  }

  /** May throw synchronously; see the backend's `store`. */
  commit(changes: readonly StateChange[], inbound: Committed | undefined): Promise<void> {
    return this.#space.store(this.#stateBackend, this.#reads, this.#encode(changes), inbound)
  }

  #encode(changes: readonly StateChange[]): Change[] {
    return this.#space.encode(changes, this.#stateBackend.ordered ? this.#stateBackend : this)
  }

  /** Commits for a replicated job, and starts a new transaction. `guard` may supply a backend that records the delivery. */
  commitJob(job: JobOutput, changes: readonly StateChange[], result: unknown, guard?: CommitGuard): Promise<void> {
    const own = this.#stateBackend
    const encoded = this.#encode(changes)
    const reads = new Map(this.#reads)
    this.reset()
    const write = (record: Change[]): Promise<void> => {
      const store = (stateBackend = own): Promise<void> =>
        this.#space.store(stateBackend, reads, [...encoded, ...record], NOTHING)
      return guard === undefined ? store() : guard(store)
    }
    return job.commitWith(write, this.#space.stateBackend.coordinator, result)
  }

  /** The version that was read, if any. */
  version(storeKey: string): number | undefined {
    return this.#reads.get(storeKey)
  }

  /** Clears the read set. */
  reset(): void {
    this.lastReads = [...this.#reads.keys()]
    this.#reads.clear()
  }

  #note(storeKey: string, version: number): void {
    if (!this.#reads.has(storeKey)) this.#reads.set(storeKey, version)
  }

  /** Records a version. If two reads of one key disagree, the commit must conflict. */
  #found(storeKey: string, version: number): void {
    const known = this.#reads.get(storeKey)
    this.#reads.set(storeKey, known === undefined || known === version ? version : CHANGED)
  }
}

/** A job ends when its handler does, so its commit acknowledges nothing. */
const NOTHING: Committed = { done() {} }

const NO_KEYS: readonly string[] = []

/** A version that no key has. */
const CHANGED = Number.MAX_SAFE_INTEGER
