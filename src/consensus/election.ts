/** Implements `group.elect()`: leader election among agents, built on a lock. */

import { pack, unpack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../protocols/errors.ts'
import { sleep } from '../base/deadline.ts'
import { EventHub } from '../base/event-hub.ts'
import type { Clock } from '../base/ports.ts'
import type { GroupClient } from './client/group-client.ts'
import { acquire, type LockLease } from './lock-lease.ts'
import { type Wait, waitOf } from './options.ts'
import type { Election, Leader } from './types.ts'

export interface Candidate {
  readonly client: GroupClient
  readonly clock: Clock
  /** The name of the election's lock in the replicated state. */
  readonly name: string
  readonly agent: string
  /** This node's peer ID. */
  readonly peer: string
  readonly ttl: number
  /** Returns a unique ID without spaces. */
  nonce(): string
  onLeave(left: Promise<unknown>): void
  /** Registers a callback for the agent's close. Returns a function that unregisters it. */
  onClosed(resign: () => void): () => void
}

const RETRY_MS = 500

/**
 * Queues for the election's lock and watches its holder. `isLeader`, `lost` and `leader` change in one step, before
 * the change is announced. The candidate therefore learns of its own leadership only from its lease, not from the watch.
 */
export class Candidacy implements Election {
  readonly #candidate: Candidate
  readonly #ending = new AbortController()
  readonly #changes = new EventHub<Leader>()
  readonly #known = Promise.withResolvers<void>()
  readonly #leave: () => void
  /** Starts the waiter ID of each of this candidacy's attempts. */
  readonly #prefix: string
  #attempts = 0
  #holding: LockLease | undefined
  /** Aborts when the current or next leadership ends. */
  #lost = new AbortController()
  #leader: Leader | undefined
  #resigned: Promise<void> | undefined
  #campaigning: Promise<void>

  constructor(candidate: Candidate) {
    this.#candidate = candidate
    this.#prefix = `${candidate.peer} ${candidate.nonce()}.`
    this.#known.promise.catch(() => {})
    this.#leave = candidate.onClosed(() => void this.resign().catch(() => {}))
    this.#campaigning = this.#campaign()
    void this.#observe()
  }

  /** Resolves once a leader is known. */
  get known(): Promise<void> {
    return this.#known.promise
  }

  get leader(): Leader {
    return this.#leader!
  }

  get isLeader(): boolean {
    return this.#holding?.isHeld === true && !this.#ending.signal.aborted
  }

  get lost(): AbortSignal {
    return this.#lost.signal
  }

  changes(options: { signal?: AbortSignal | undefined } = {}): AsyncIterableIterator<Leader> {
    return this.#changes.read(options.signal)
  }

  async resign(options: Parameters<Election['resign']>[0] = {}): Promise<void> {
    const wait = waitOf(options, 'resign')
    this.#resigned ??= this.#resign(wait)
    return this.#resigned
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // If this fails, the lock expires.
    await this.resign().catch(() => {})
  }

  async #resign(wait: Wait): Promise<void> {
    this.#leave()
    this.#ending.abort()
    this.#changes.close()
    const resigned = new MeshError('ERR_ABORTED', 'the candidate has resigned')
    this.#known.reject(resigned)
    // Signal the loss before another candidate can take over.
    if (this.#holding !== undefined) this.#lost.abort(resigned)
    await this.#campaigning
    await this.#holding?.release(wait)
  }

  /** Acquires the lock, and queues again whenever it is lost. */
  async #campaign(): Promise<void> {
    const { client, clock, name, agent, ttl, onLeave } = this.#candidate
    const { signal } = this.#ending
    while (!signal.aborted && !client.closed) {
      try {
        const waiter = `${this.#prefix}${++this.#attempts} ${agent}`
        const holding = await acquire({
          client,
          clock,
          name,
          waiter,
          ttl,
          signal,
          onLeave,
          timeout: Number.POSITIVE_INFINITY
        })
        this.#lead(holding)
        await ended(holding.lost, signal)
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
        if (!signal.aborted && !client.closed) await sleep(clock, RETRY_MS)
      }
    }
  }

  #lead(holding: LockLease): void {
    const { agent, peer } = this.#candidate
    this.#holding = holding
    if (this.#ending.signal.aborted) return
    if (this.#lost.signal.aborted) this.#lost = new AbortController()
    const lost = this.#lost
    holding.lost.addEventListener('abort', () => lost.abort(holding.lost.reason), { once: true })
    this.#leads({ agent, peer, token: holding.token })
  }

  async #observe(): Promise<void> {
    const { client, clock, name } = this.#candidate
    const { signal } = this.#ending
    let known = pack(undefined)
    while (!signal.aborted && !client.closed) {
      try {
        known = await client.changed('locks', { holder: name }, known, { signal })
        const holder = unpack(known) as { waiter: string; token: number } | undefined
        const leader = holder === undefined || holder.waiter.startsWith(this.#prefix) ? undefined : leaderOf(holder)
        if (leader !== undefined) this.#leads(leader)
      } catch (error) {
        if (!(error instanceof MeshError)) throw error
        if (!signal.aborted && !client.closed) await sleep(clock, RETRY_MS)
      }
    }
  }

  /** Ignores stale updates, which have lower tokens. */
  #leads(leader: Leader): void {
    if (this.#ending.signal.aborted || leader.token <= (this.#leader?.token ?? 0)) return
    this.#leader = leader
    if (this.#holding?.token !== leader.token) this.#holding?.superseded()
    this.#known.resolve()
    this.#changes.emit(leader)
  }
}

/** A waiter ID is the peer ID, a nonce and the agent's name, separated by spaces. */
function leaderOf({ waiter, token }: { waiter: string; token: number }): Leader | undefined {
  const [peer, nonce, ...agent] = waiter.split(' ')
  return peer === undefined || nonce === undefined ? undefined : { agent: agent.join(' '), peer, token }
}

function ended(...signals: AbortSignal[]): Promise<void> {
  const any = AbortSignal.any(signals)
  return new Promise((resolve) => {
    if (any.aborted) resolve()
    else any.addEventListener('abort', () => resolve(), { once: true })
  })
}
