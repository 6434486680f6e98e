/** An agent's key-value state: key layout, value encoding and reads. */

import { decodeData, encodeData } from '../../../protocols/envelope/data.ts'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Change } from '../../base/core/change.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import type { AgentState, StateChange } from '../types.ts'
import type { LocalStateBackend, ReplicatedStateBackend, StateBackend } from './state-backend.ts'

/** The same limit as for message ids. */
const MAX_KEY_BYTES = 1_024

export const STATE_PREFIX = 'state/'

export function statePrefixOf(agent: string): string {
  return `${STATE_PREFIX}${encodeURIComponent(agent)}/`
}

/** The agent that owns a storage key. Undefined for a marker. */
export function agentOfKey(storeKey: string): string | undefined {
  const end = storeKey.indexOf('/', STATE_PREFIX.length)
  return end === storeKey.length - 1 ? undefined : decodeURIComponent(storeKey.slice(STATE_PREFIX.length, end))
}

/**
 * The state shared by an agent's instances. Values are encoded as MessagePack under `state/<agent>/<key>`. The name is
 * escaped so that no agent's prefix is a prefix of another's.
 */
export class AgentStateStore implements AgentState {
  readonly stateBackend: StateBackend
  /** The prefix is also the key of an empty marker, whose version changes whenever keys are added or removed. */
  readonly prefix: string
  /** Called when the agent reads or changes its state. */
  onUse: (() => void) | undefined
  /** Returns an error while a commit would change only one of the agent's copies. */
  splitError: (() => MeshError | undefined) | undefined
  /** Returns an error while the agent has state elsewhere. */
  otherCopyError: (() => MeshError | undefined) | undefined
  /** Set until a coordinated agent is known to have no other state. Every read and commit waits for it, and fails with it. */
  verify: ((stateBackend: ReplicatedStateBackend) => Promise<void>) | undefined
  /** Called before a commit that writes the marker. */
  onMarked: (() => void) | undefined

  constructor(agent: string, stateBackend: StateBackend) {
    this.stateBackend = stateBackend
    this.prefix = statePrefixOf(agent)
  }

  /** Waits until the value is on disk, so the caller never acts on a value that a crash could undo. */
  async get(key: string): Promise<Payload | undefined> {
    this.#refuseIfElsewhere()
    if (this.verify !== undefined && !this.stateBackend.ordered) await this.verify(this.stateBackend)
    for (;;) {
      const [value, settled] = await Promise.all([this.peek(key), this.stateBackend.settled()])
      if (settled) return value
    }
  }

  async *entries(): AsyncGenerator<readonly [key: string, value: Payload]> {
    const { stateBackend } = this
    this.#refuseIfElsewhere()
    this.onUse?.()
    if (stateBackend.ordered) {
      for await (const key of this.keys(stateBackend)) {
        const value = await this.get(key)
        if (stateBackend.version(this.storeKey(key)) !== 0) yield [key, value]
      }
    } else {
      for (const { key, value } of (await this.list(stateBackend)).values) yield [key, value]
    }
  }

  #refuseIfElsewhere(): void {
    const error = this.otherCopyError?.()
    if (error !== undefined) throw error
  }

  /** The backend for the transactions of one run of a handler. */
  backendFor(run: { readonly signal: AbortSignal }): StateBackend {
    return this.stateBackend.ordered ? this.stateBackend : this.stateBackend.during(run)
  }

  // The methods below serve transactions, which fail together with any unsynced write that they have read.

  /** Includes writes that are not yet on disk. */
  async peek(key: string): Promise<Payload | undefined> {
    const bytes = await this.stateBackend.get(this.storeKey(key))
    return bytes === undefined ? undefined : decoded(bytes)
  }

  async *keys(stateBackend: LocalStateBackend): AsyncGenerator<string> {
    for await (const [storeKey] of stateBackend.entries(this.prefix)) {
      if (storeKey !== this.prefix) yield storeKey.slice(this.prefix.length)
    }
  }

  async read(
    storeKey: string,
    stateBackend: ReplicatedStateBackend
  ): Promise<{ value: Payload | undefined; version: number }> {
    if (this.verify !== undefined) await this.verify(stateBackend)
    const { value, version } = await stateBackend.read(storeKey)
    return { value: value && decoded(value), version }
  }

  /** Returns all entries and the version of the key-set marker. */
  async list(
    stateBackend: ReplicatedStateBackend
  ): Promise<{ version: number; values: { storeKey: string; key: string; value: Payload; version: number }[] }> {
    if (this.verify !== undefined) await this.verify(stateBackend)
    const values = []
    let keys = 0
    for (const [storeKey, { value, version }] of await stateBackend.list(this.prefix)) {
      if (storeKey === this.prefix) keys = version
      else values.push({ storeKey, key: storeKey.slice(this.prefix.length), value: decoded(value!), version })
    }
    return { version: keys, values }
  }

  /** Commits through `stateBackend`, once `verify` has passed. */
  store(stateBackend: StateBackend, ...commit: Parameters<LocalStateBackend['store']>): Promise<void> {
    if (this.verify === undefined || stateBackend.ordered) return stateBackend.store(...commit)
    return this.verify(stateBackend).then(() => stateBackend.store(...commit))
  }

  /** Returns the storage key. Throws `ERR_CONFIG` if `key` is invalid. */
  storeKey(key: string): string {
    if (typeof key !== 'string' || key === '' || !key.isWellFormed() || Buffer.byteLength(key) > MAX_KEY_BYTES) {
      throw invalidOption('key', `a string of 1 to ${MAX_KEY_BYTES} bytes`)
    }
    this.onUse?.()
    return this.prefix + key
  }

  /**
   * Encodes the changes, and updates the key-set marker if they may add or remove a key. Throws `ERR_CONFIG` or
   * `ERR_UNREPRESENTABLE`.
   */
  encode(changes: readonly StateChange[], known: { version(storeKey: string): number | undefined }): Change[] {
    if (!Array.isArray(changes)) throw invalidOption('changes', 'a list of puts and deletes')
    const encoded = changes.map((change: StateChange) => this.#encode(change))
    // If a version is unknown, assume that the key set changes.
    const same = encoded.every(({ key, value }) => {
      const version = known.version(key)
      return version !== undefined && (version === 0) === (value === undefined)
    })
    if (same) return encoded
    this.onMarked?.()
    return [...encoded, { key: this.prefix, value: NOTHING }]
  }

  #encode(change: StateChange): Change {
    switch (change?.type) {
      case 'put':
        return { key: this.storeKey(change.key), value: encodeData(change.value, 'messagepack') }
      case 'delete':
        return { key: this.storeKey(change.key), value: undefined }
      default:
        throw invalidOption('changes', `a list of { type: 'put', key, value } and { type: 'delete', key }`)
    }
  }
}

const NOTHING = new Uint8Array(0)

/** Copies first, because the bytes may belong to the store and the caller may modify the decoded value. */
function decoded(bytes: Uint8Array): Payload {
  return decodeData(new Uint8Array(bytes), 'messagepack')
}

/**
 * The prefix of the keys that the mesh keeps for an agent in its group. It is another spelling of the agent's own prefix:
 * access rules decode it to the same agent, and `entries()` does not match it.
 */
export function reservedPrefixOf(agent: string): string {
  return `${STATE_PREFIX}${Buffer.from(agent).toString('hex').replace(/../g, '%$&')}/`
}
