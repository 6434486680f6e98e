/** A consensus client request that awaits its response. */

import { POLL } from '../../../protocols/consensus/constants.ts'
import type { Call, CallBody, Done, Failed } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_SNAPSHOT_BYTES } from '../../../protocols/raft/constants.ts'
import type { HasId } from '../../base/core/collections/id-table.ts'
import type { IntrusiveSetMember } from '../../base/core/collections/intrusive-set.ts'
import { backoff } from '../../base/core/retry.ts'

/** Silence after which the request goes to another replica. Far longer than a commit takes. */
const ATTEMPT_TIMEOUT_MS = 1_000

/** Sends and retries requests. */
export interface RequestRoute {
  answered(ask: PendingRequest, peer: string): void
  failed(ask: PendingRequest, peer: string, failure: Failed): void
  /** Cancels a request whose caller has given up. */
  drop(ask: PendingRequest): void
}

/** Receives a request's outcome once, synchronously. Must not throw. */
export interface PendingRequestOwner {
  answered(ask: PendingRequest, done: Done): void
  failed(ask: PendingRequest, error: unknown): void
}

export class PendingRequest implements HasId, IntrusiveSetMember {
  readonly number: number
  readonly call: Call
  readonly route: RequestRoute
  settled = false
  setIndex = -1
  /** The replica of the current attempt. Undefined while queued. */
  peer: string | undefined
  /** All replicas that it was sent to. Responses from other peers are ignored. */
  readonly peers: string[] = []
  attempts = 0
  /** Monotonic time in ms. */
  sentAt = 0
  firstSentAt: number | undefined
  #parts: Uint8Array[] = []
  #bytes = 0
  #owner: PendingRequestOwner | undefined
  /** Unregisters the request. */
  readonly #settled: (ask: PendingRequest) => void

  constructor(
    route: RequestRoute,
    number: number,
    body: CallBody,
    owner: PendingRequestOwner,
    settled: (ask: PendingRequest) => void
  ) {
    this.route = route
    this.number = number
    this.call = { ...body, id: number }
    this.#owner = owner
    this.#settled = settled
  }

  /** The estimated encoded size in bytes. */
  get size(): number {
    const { call } = this
    if (call.op === 'propose') return call.command.byteLength + 16
    if (call.op === 'read') return call.question.byteLength + 32
    return 128
  }

  /** The attempt's timeout in ms. It is longer for long polls, and grows when the same replica is retried. */
  get timeoutMs(): number {
    const { op } = this.call
    if (op !== 'propose' && op !== 'index' && op !== 'read') return POLL + ATTEMPT_TIMEOUT_MS
    return backoff(ATTEMPT_TIMEOUT_MS, Math.min(this.attempts - this.peers.length, 4))
  }

  /** Adds a response chunk and restarts the timeout. Returns the full response after the last chunk. */
  part(done: Done, now: number): Done | undefined {
    if (done.rest === 0 && this.#parts.length === 0) return done
    this.#parts.push(done.value)
    this.#bytes += done.value.length
    this.sentAt = now
    if (this.#bytes + done.rest > MAX_SNAPSHOT_BYTES) {
      this.route.drop(this)
      this.reject(new MeshError('ERR_LIMIT', `The response exceeds the limit of ${MAX_SNAPSHOT_BYTES} bytes.`))
      return undefined
    }
    return done.rest > 0 ? undefined : { ...done, value: Buffer.concat(this.#parts) }
  }

  sent(peer: string, now: number): void {
    this.#parts = []
    this.#bytes = 0
    this.peer = peer
    this.sentAt = now
    this.firstSentAt ??= now
    this.attempts++
    if (!this.peers.includes(peer)) this.peers.push(peer)
  }

  resolve(done: Done): void {
    this.#settle()?.answered(this, done)
  }

  reject(error: unknown): void {
    this.#settle()?.failed(this, error)
  }

  /** Returns the owner once and clears it, so that stale references to the request do not retain the caller's data. */
  #settle(): PendingRequestOwner | undefined {
    const owner = this.#owner
    if (this.settled) return undefined
    this.settled = true
    this.#owner = undefined
    this.#settled(this)
    return owner
  }
}
