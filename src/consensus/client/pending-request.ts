/** A consensus client request that awaits its response. */

import { POLL } from '../../../protocols/consensus/constants.ts'
import type { Call, CallBody, Done, Failed } from '../../../protocols/consensus/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_SNAPSHOT_BYTES } from '../../../protocols/raft/constants.ts'
import type { HasId } from '../../base/core/collections/id-table.ts'
import type { IntrusiveSetMember } from '../../base/core/collections/intrusive-set.ts'
import { creditedUntil } from '../../base/core/flow/least-rate.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link } from '../../links/types.ts'
import type { Urgency } from './types.ts'

/** Silence after which the request goes to another replica, in addition to the network's round trips. */
const ATTEMPT_TIMEOUT_MS = 1_000

/** The same after a slow transfer, which is costly to repeat. The leader needs time to notice its own backlog. */
const TRANSFER_TIMEOUT_MS = 3_000
/** After this many transfers in vain, progress no longer prolongs the caller's wait. */
const MAX_WASTED_TRANSFERS = 3

/** One transmission of a request that its replica has not answered yet. */
export interface Transmission {
  readonly peer: string
  /** Both are undefined for the local replica. */
  readonly link: Link | undefined
  readonly transfer: Transfer | undefined
  /** The chunks of the response so far, and their size. */
  parts: Uint8Array[] | undefined
  bytes: number
}

const NO_TRANSMISSIONS: readonly Transmission[] = []

/** Sends and retries requests. */
export interface RequestRoute {
  answered(ask: PendingRequest, peer: string, now: number): void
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
  /** A response counts however late it is, but only if it belongs to one of these. */
  transmissions = NO_TRANSMISSIONS
  urgency: Urgency | undefined
  /** All replicas that it was sent to. */
  readonly peers: string[] = []
  attempts = 0
  /** When the current attempt began or last advanced, in monotonic ms. */
  activeAt = 0
  /** When a transfer that the request waits for last advanced. */
  movedAt = Number.NEGATIVE_INFINITY
  firstSentAt: number | undefined
  /** Whether the current attempt has waited for a transfer. */
  hasMoved = false
  #wastedTransfers = 0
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
    this.urgency = body.op === 'index' || body.op === 'await' ? 'unordered' : undefined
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
    if (this.hasMoved) return TRANSFER_TIMEOUT_MS
    return backoff(ATTEMPT_TIMEOUT_MS, Math.min(this.attempts - this.peers.length, 4))
  }

  /** The latest transmission to the replica of the current attempt. */
  get current(): Transmission | undefined {
    return this.transmissions.findLast(({ peer }) => peer === this.peer)
  }

  transmitted(peer: string, link?: Link, transfer?: Transfer): void {
    const sent = { peer, link, transfer, parts: undefined, bytes: 0 }
    // A literal allocates one slot, where `push` would reserve many.
    this.transmissions = this.transmissions.length === 0 ? [sent] : [...this.transmissions, sent]
  }

  /** The link has closed or carried a refusal. Returns whether the request was sent on it. */
  endTransmission(link: Link | undefined): boolean {
    const at = this.transmissions.findIndex((sent) => sent.link === link)
    if (at >= 0) this.transmissions = this.transmissions.toSpliced(at, 1)
    return at >= 0
  }

  moved(now: number): void {
    this.hasMoved = true
    this.restartTimeouts(now)
  }

  restartTimeouts(at: number): void {
    this.activeAt = Math.max(this.activeAt, at)
    if (this.#wastedTransfers < MAX_WASTED_TRANSFERS) this.movedAt = Math.max(this.movedAt, at)
  }

  /** The replica of the current attempt is silent or does not lead. */
  abandonAttempt(): void {
    if (this.hasMoved) this.#wastedTransfers++
    this.hasMoved = false
  }

  explain(error: MeshError): MeshError {
    if (!this.hasMoved) return error
    const { size, current } = this
    const unsent = current === undefined ? size : (current.link?.progress.undelivered(current.transfer!) ?? 0)
    const [sent, received] = [Math.max(0, size - unsent), current?.bytes ?? 0]
    const message =
      `The call timed out during a slow transfer to or within the group, with ${sent} of ${size} bytes sent and ` +
      `${received} received. Without the option "timeout", a call waits while its transfer advances.`
    return new MeshError(error.code === 'ERR_TIMEOUT' ? 'ERR_TIMEOUT' : 'ERR_NO_QUORUM', message, {
      cause: error,
      details: { ...error.details, sent, received }
    })
  }

  /** Adds a response chunk and restarts the timeout. Returns the full response after the last chunk. */
  part(done: Done, now: number, from: Pick<Transmission, 'parts' | 'bytes'>): Done | undefined {
    if (done.rest === 0 && from.parts === undefined) return done
    if (done.value.length > 0) {
      from.parts ??= []
      from.parts.push(done.value)
      from.bytes += done.value.length
      this.moved(creditedUntil(this.activeAt, done.value.length, now))
    }
    if (from.bytes + done.rest > MAX_SNAPSHOT_BYTES) {
      this.route.drop(this)
      this.reject(new MeshError('ERR_LIMIT', `The response exceeds the limit of ${MAX_SNAPSHOT_BYTES} bytes.`))
      return undefined
    }
    return done.rest > 0 ? undefined : { ...done, value: Buffer.concat(from.parts ?? []) }
  }

  sent(peer: string, now: number): void {
    this.peer = peer
    this.activeAt = now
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
