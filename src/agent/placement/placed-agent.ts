/** Activates, deactivates and hands over a local agent according to its placement record. */

import { MeshError } from '../../../protocols/errors.ts'
import { sleep } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { GroupClient } from '../../consensus/client/group-client.ts'
import { MEMBERS, type PlacementRecord, recordOf } from '../../consensus/placement-record.ts'
import type { Inbox } from '../handlers/inbox.ts'

export interface PlacedAgentComponents {
  readonly name: string
  readonly self: string
  readonly client: GroupClient
  readonly clock: Clock
  readonly inbox: Pick<Inbox, 'hold' | 'resume' | 'isReceiving' | 'leave' | 'handBack'>
  /** Activates the agent and resolves once it is announced. Throws `ERR_LIMIT`. */
  up(): Promise<void>
  /** Stops other nodes from routing to the agent, and resolves when they know. It still receives. */
  unannounce(): Promise<void>
  /** Withdraws the agent. */
  down(): void
  /** Reports that the agent became active here, or that its move from another node began or ended. */
  changed(change: 'placed' | 'moving' | 'moved', from?: string): void
  /** Reports that the agent has got or lost its placement. At first it is assumed to have one. */
  recorded(isPlaced: boolean): void
  /** Whether the peer is a member that has registered the agent. `isUp` tells whether it is active there. */
  mayHave(peer: string): boolean
  isUp(peer: string): boolean
}

/**
 * How long a move waits for running handlers. Slower ones finish on the old node, protected by their delivery locks.
 */
const DRAIN_TIMEOUT_MS = 10_000
/** Polling intervals for running handlers and for the presence of the other node. */
const POLL_MS = 5
const RETRY_MS = 500
/** How long the old node must be absent before the new one takes over. A newly connected peer is known by then. */
const TAKEOVER_DELAY_MS = 2_000
/** How long the old node waits to see the agent on the new one. Messages returned earlier would have no receiver. */
const HANDOVER_TIMEOUT_MS = 5_000
/** The timeout of one call to the consensus group. */
const GROUP_TIMEOUT_MS = 5_000
/** How long a stopping node waits for the group, and for the standby to become active. It covers an election. */
const LEAVE_TIMEOUT_MS = 2_000

/**
 * To move an agent, the old node stops starting messages, waits for running handlers and commits the move. It returns
 * its queued messages once it sees the agent on the new node, and runs the at-most-once ones itself. If the old node is
 * gone, the new one commits the move.
 *
 * Exactly-once effects rely on delivery locks and state versions, not on this hand-over. Even while both nodes consider
 * themselves active, only one can commit a given message.
 *
 * Invariant: until `leave` or `close`, only `#reconcile` changes `#active`, one step at a time, and it rereads
 * `#record` before each step.
 */
export class PlacedAgent {
  readonly #components: PlacedAgentComponents
  readonly #ending = new AbortController()
  readonly #known = Promise.withResolvers<void>()
  /** The newest record seen. */
  #record: PlacementRecord | undefined
  #isPlaced = true
  #active = false
  /** The node from which the agent is moving to this one. */
  #movingFrom: string | undefined
  #reconciling: Promise<void> | undefined
  /** Ends a pause of `#reconcile`. */
  #wake: (() => void) | undefined

  constructor(components: PlacedAgentComponents) {
    this.#components = components
    this.#known.promise.catch(() => {})
    void this.#follow()
  }

  /** Resolves once the placement is known and, if it is this node, the agent is active. */
  get known(): Promise<void> {
    return this.#known.promise
  }

  /**
   * The node is draining, so the agent stops following its placement. If it is active here, it moves to the peer that
   * `nextStandby` returns, once its running handlers have ended. The timeout of the stop bounds that wait. Without a
   * standby or a majority it stays, and the failover reassigns it later. Resolves with whether it stays.
   */
  async leave(nextStandby: () => string | undefined): Promise<boolean> {
    const { name, self, client, inbox, mayHave, isUp } = this.#components
    const propose = (command: object): Promise<unknown> =>
      client.propose(MEMBERS, command, { timeout: LEAVE_TIMEOUT_MS })
    const requested = this.#record?.to
    this.#ending.abort()
    this.#wake?.()
    if (!this.#active) return false
    // Running jobs then start no further step.
    inbox.leave()
    let from = self
    let to = requested !== undefined && mayHave(requested) ? requested : nextStandby()
    try {
      // A standby that stops at the same time withdraws its offer and never activates, so the next one is tried.
      for (; to !== undefined; to = nextStandby()) {
        const standby = to
        await propose({ moving: name, from, to })
        inbox.hold()
        await this.#waitWhile(() => inbox.isReceiving && mayHave(standby), Number.POSITIVE_INFINITY)
        if (!mayHave(to)) continue
        await propose({ move: name, from, to }).catch((error: unknown) => {
          // The move may still commit, so no further handler may start here.
          this.#deactivate()
          throw error
        })
        from = to
        await this.#waitWhile(() => !isUp(standby) && mayHave(standby), LEAVE_TIMEOUT_MS)
        if (mayHave(to)) break
      }
    } catch (error) {
      // The group has no quorum, or another proposal won.
      if (!(error instanceof MeshError)) throw error
    }
    return this.#active && from === self
  }

  close(): void {
    this.#ending.abort()
    this.#wake?.()
    this.#known.reject(new MeshError('ERR_STOPPED', `the agent ${this.#components.name} is closed`))
    this.#deactivate()
  }

  get #closed(): boolean {
    return this.#ending.signal.aborted || this.#components.client.closed
  }

  async #follow(): Promise<void> {
    const { client, clock, name } = this.#components
    const { signal } = this.#ending
    let known: Uint8Array = new Uint8Array(0)
    while (!this.#closed) {
      try {
        known = await client.changed(MEMBERS, { placement: name }, known, { signal })
        this.#onRecord(recordOf(known))
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
        if (!this.#closed) await sleep(clock, RETRY_MS)
      }
    }
  }

  /** Ignores older records, which come from a deposed leader. */
  #onRecord(record: PlacementRecord | undefined): void {
    if (record !== undefined && record.since < (this.#record?.since ?? 0)) return
    this.#noteMove(record)
    this.#record = record
    this.#wake?.()
    this.#reconciling ??= this.#reconcile().finally(() => {
      this.#reconciling = undefined
      this.#known.resolve()
    })
    if (this.#closed || this.#isPlaced === (record !== undefined)) return
    this.#components.recorded(record !== undefined)
    this.#isPlaced = record !== undefined
  }

  /** A failover has no record with `to`, and the watch may skip such a record. */
  #noteMove(record: PlacementRecord | undefined): void {
    const { self, changed } = this.#components
    const previous = this.#record?.at === self ? this.#movingFrom : this.#record?.at
    const from = record?.at === self ? previous : record?.to === self ? record.at : undefined
    if (from !== undefined && from !== this.#movingFrom) changed('moving', from)
    this.#movingFrom = from
  }

  /** Loops until the local state matches the record. */
  async #reconcile(): Promise<void> {
    const { self } = this.#components
    while (!this.#closed) {
      const record = this.#record
      const here = record?.at === self
      try {
        if (here && record.to === undefined) await this.#activate()
        else if (here) await this.#handOver(record)
        else this.#deactivate()
        if (!here && record?.to === self) {
          this.#known.resolve()
          await this.#takeOver(record)
        }
      } catch (error) {
        // The group has no quorum, or another proposal won. The next record shows which.
        if (!(error instanceof MeshError)) throw error
        if (!this.#closed && this.#record === record) await this.#pause(RETRY_MS)
        continue
      }
      if (this.#record === record) return
    }
  }

  async #activate(): Promise<void> {
    const { inbox, up } = this.#components
    inbox.resume()
    if (this.#active) return
    const announced = up()
    this.#active = true
    this.#components.changed(this.#movingFrom === undefined ? 'placed' : 'moved', this.#movingFrom)
    this.#movingFrom = undefined
    await announced
  }

  #deactivate(atMostOnce: 'drop' | 'run' = 'drop'): void {
    if (!this.#active) return
    this.#active = false
    const { name, inbox, down } = this.#components
    down()
    inbox.handBack(
      new MeshError('ERR_NO_RESPONDERS', `Agent "${name}" has moved to another node.`, { details: { agent: name } }),
      atMostOnce
    )
  }

  async #handOver(record: PlacementRecord): Promise<void> {
    const { name, self: from, client, inbox, isUp } = this.#components
    const to = record.to!
    if (!this.#components.mayHave(to)) {
      await client.propose(MEMBERS, { moving: name, from, to: from }, { timeout: GROUP_TIMEOUT_MS })
      await this.#changedFrom(record)
      return
    }
    inbox.hold()
    await this.#waitWhile(() => inbox.isReceiving && this.#record === record && !this.#closed, DRAIN_TIMEOUT_MS)
    if (this.#record !== record || this.#closed) return
    await client.propose(MEMBERS, { move: name, from, to }, { timeout: GROUP_TIMEOUT_MS })
    await this.#waitWhile(() => !isUp(to) && !this.#closed, HANDOVER_TIMEOUT_MS)
    // An at-most-once message that is still in flight would find no receiver.
    if (!this.#closed) await this.#components.unannounce()
    this.#deactivate('run')
    await this.#changedFrom(record)
  }

  /** Commits the move only if the old node is gone. */
  async #takeOver(record: PlacementRecord): Promise<void> {
    const { name, self: to, client, clock } = this.#components
    const { at: from } = record
    let gone: number | undefined
    while (this.#record === record && !this.#closed) {
      if (this.#components.mayHave(from)) gone = undefined
      else gone ??= clock.monotonic()
      if (gone !== undefined && clock.monotonic() - gone >= TAKEOVER_DELAY_MS) {
        await client.propose(MEMBERS, { move: name, from, to }, { timeout: GROUP_TIMEOUT_MS })
        await this.#changedFrom(record)
        return
      }
      await this.#pause(RETRY_MS)
    }
  }

  /** Waits for the watch to report the change that was just committed. */
  async #changedFrom(record: PlacementRecord): Promise<void> {
    if (this.#record === record && !this.#closed) await this.#pause(GROUP_TIMEOUT_MS)
  }

  /** Polls until the condition is false, or for at most `timeout` ms. */
  async #waitWhile(condition: () => boolean, timeout: number): Promise<void> {
    const { clock, client } = this.#components
    const end = clock.monotonic() + timeout
    while (condition() && clock.monotonic() < end && !client.closed) await sleep(clock, POLL_MS)
  }

  /** Sleeps for `ms`, or until a new record arrives. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#components.clock.after(ms, resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}
