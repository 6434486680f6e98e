/** The position of a `durable: 'replicated'` subscription, which the topics group keeps. */

import { MeshError } from '../../../../protocols/errors.ts'
import { decodeEntries, encodeEntries } from '../../../../protocols/replicated-topics/call-codec.ts'
import { POLL_MS } from '../../../../protocols/replicated-topics/constants.ts'
import type { HoldReply, LocateReply, MemberCall } from '../../../../protocols/replicated-topics/messages.ts'
import type { Change } from '../../../base/core/change.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { DEFAULT_TIMEOUT_MS } from '../../../consensus/paged/leader-client.ts'
import type { PositionStorage } from '../../reader/position-store.ts'
import { LAST_CALLS_MS, type TopicClient } from './topic-client.ts'

export interface HeldPositionComponents {
  readonly clock: Clock
  readonly client: TopicClient
  readonly caller: MemberCall
  /** Aborts when the subscription closes. */
  readonly signal: AbortSignal
  /** Another subscription holds the position, and this one waits for it. */
  waiting(): void
  /** The position has been lost. */
  failed(error: MeshError): void
}

/** It stands in for the node's store, so the subscription keeps the same cursors as a durable one on disk. */
export class HeldPosition implements PositionStorage {
  readonly #c: HeldPositionComponents
  readonly #entries = new Map<string, Uint8Array>()
  /** Ends the writes once the subscription has waited long enough for them to close. */
  readonly #writes = new AbortController()
  #hasCalled = false

  constructor(components: HeldPositionComponents) {
    this.#c = components
  }

  /** Resolves once this subscription holds the position. Rejects if the leader refuses, or does not answer in time. */
  async acquire(): Promise<void> {
    const { client, caller, signal, waiting } = this.#c
    let reply = await client.firstCall<HoldReply>({ op: 'hold', ...caller }, signal).finally(() => {
      this.#hasCalled = client.leader.hasTarget
    })
    if (reply.generation === 0) waiting()
    while (reply.generation === 0) reply = await this.#hold(0)
    for (const { key, value } of decodeEntries(reply.entries!)) this.#entries.set(key, value!)
    void this.#renew(reply.generation)
  }

  #hold(generation: number): Promise<HoldReply> {
    const { client, caller, signal } = this.#c
    return client.call({ op: 'hold', ...caller, generation }, { wait: POLL_MS, signal })
  }

  async #renew(generation: number): Promise<void> {
    const { signal, failed } = this.#c
    try {
      for (let current = generation; !signal.aborted; ) current = (await this.#hold(current)).generation
    } catch (error) {
      if (signal.aborted) return
      this.#writes.abort(error)
      failed(error as MeshError)
    }
  }

  /** The time of the group's log, which is the same for every node that takes the position. */
  async time(): Promise<number> {
    const { client, signal } = this.#c
    return (await client.insist<LocateReply>({ op: 'locate' }, { signal })).time
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    return this.#entries.get(key)
  }

  async *entries(prefix: string): AsyncIterable<[key: string, value: Uint8Array]> {
    for (const entry of [...this.#entries]) if (entry[0].startsWith(prefix)) yield entry
  }

  async write(changes: readonly Change[]): Promise<void> {
    const { client, caller } = this.#c
    const isNew = ({ key, value }: Change): boolean => {
      const known = this.#entries.get(key)
      return known === undefined || value === undefined ? known !== value : Buffer.compare(known, value) !== 0
    }
    const changed = changes.filter(isNew)
    if (changed.length === 0) return
    const { signal } = this.#writes
    signal.throwIfAborted()
    await client.call(
      { op: 'save', ...caller },
      { body: encodeEntries(changed), stallTimeout: DEFAULT_TIMEOUT_MS, signal }
    )
    for (const { key, value } of changed) {
      if (value === undefined) this.#entries.delete(key)
      else this.#entries.set(key, value)
    }
  }

  /** Waits for the last writes, and then lets the next subscription take over. Rejects if they were not committed. */
  async release(saved: Promise<unknown>): Promise<void> {
    const { clock, client, caller } = this.#c
    const late = (): MeshError => {
      const { code, message } = client.leader.unavailable()
      const problem = `The position of the subscription "${caller.name}" was not saved, so messages may be repeated.`
      return new MeshError(code as 'ERR_NO_QUORUM', `${problem} ${message}`)
    }
    const deadline = clock.monotonic() + LAST_CALLS_MS
    try {
      await withDeadline(saved, clock, { timeout: LAST_CALLS_MS }, late)
    } finally {
      this.#writes.abort(late())
      const timeout = deadline - clock.monotonic()
      // Without this call, the next subscription waits for the lease to lapse.
      if (this.#hasCalled && timeout > 0)
        await client.call({ op: 'release', ...caller, forget: false }, { timeout }).catch(() => {})
    }
  }
}
