import { MeshError, meshErrorOf } from '../../../protocols/errors.ts'
import { encodeFrame } from '../../../protocols/monitoring/codec.ts'
import { Kind, LEASE_MS, MAX_ITEMS, MONITORING } from '../../../protocols/monitoring/constants.ts'
import type { Operation, Report } from '../../../protocols/monitoring/messages.ts'
import { decodeAnswer, decodeReport } from '../../../protocols/monitoring/report-decoder.ts'
import { abortable, type WaitBounds } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import { PendingCalls } from '../../links/pending-calls.ts'
import type { Link, Links } from '../../links/types.ts'
import { RateCap } from '../../telemetry/core/rate-cap.ts'

/** The default timeout of a call, which follows the link's progress. */
export const CALL_TIMEOUT_MS = 5_000
/** A lease survives two lost renewals. */
const RENEW_MS = LEASE_MS / 3
/** The delay before a closed link is opened again. The link table adds its backoff. */
const RETRY_MS = 1_000
/** Several times what a node sends in one interval. Excess reports are dropped. */
const MAX_REPORTS_PER_SECOND = 1_000
const EMPTY = new Uint8Array(0)

export interface CallResult {
  readonly items: unknown[]
  readonly value: unknown
}

export interface NodeClientComponents {
  readonly links: Links
  readonly clock: Clock
  reported(report: Report): void
  /** The node's rules do not let this node observe it. */
  denied(): void
}

/** Links outlive their clients, so call ids must not repeat within the process. */
let lastCallId = 0

/** The observing end of the link to one node. It renews the lease, validates reports and matches answers to calls. */
export class NodeClient {
  readonly #peer: string
  readonly #components: NodeClientComponents
  /** A call's state is the items of its answer so far. */
  readonly #calls: PendingCalls<Link, CallResult, unknown[]>
  readonly #reports = new RateCap(MAX_REPORTS_PER_SECOND)
  #link: Link | undefined
  /** When to send `watch` next, in monotonic ms. */
  #due = Number.NEGATIVE_INFINITY

  constructor(peer: string, components: NodeClientComponents) {
    this.#peer = peer
    this.#components = components
    this.#calls = new PendingCalls(components.clock)
  }

  /** The node's reports may be waiting behind a large answer. */
  get isReceiving(): boolean {
    return this.#link?.progress.isReceiving === true
  }

  renew(now: number): void {
    if (now < this.#due) return
    this.#due = now + RENEW_MS
    try {
      this.#send(Kind.watch, EMPTY)
    } catch {
      // The node is stopping, or the peer has stopped reading and will show as silent.
    }
  }

  async call(operation: Operation, wait: WaitBounds): Promise<CallResult> {
    const { timeout = CALL_TIMEOUT_MS, signal } = wait
    const items: unknown[] = []
    const id = ++lastCallId
    const link = this.#send(Kind.call, encodeFrame({ ...operation, id }))
    const late = (): MeshError =>
      new MeshError(
        'ERR_TIMEOUT',
        `Node ${this.#peer} did not answer within ${timeout} ms. It had sent ${items.length} items.`
      )
    const call = this.#calls.add(
      link,
      items,
      { timeout, late, link: wait.timeout === undefined ? link : undefined },
      id
    )
    abortable(call.promise, signal).catch(call.reject)
    return call.promise
  }

  /** Throws `ERR_PROTOCOL`, `ERR_MALFORMED` or `ERR_LIMIT`. */
  frame(link: Link, kind: number, body: Uint8Array): void {
    const { clock, reported, denied } = this.#components
    if (kind === Kind.report) {
      if (this.#reports.admits(clock.monotonic())) reported(decodeReport(body, this.#peer))
    } else if (kind === Kind.denied) denied()
    else if (kind === Kind.item || kind === Kind.end) this.#answered(link, kind, body)
    else throw new MeshError('ERR_PROTOCOL', `Unexpected monitoring frame of kind ${kind}.`)
  }

  closed(link: Link, error: Error | undefined): void {
    this.#calls.fail(link, () => error ?? new MeshError('ERR_LINK_CLOSED', 'The link closed before the answer.'))
    if (link !== this.#link) return
    this.#link = undefined
    this.#due = this.#components.clock.monotonic() + RETRY_MS
  }

  /** Ends the lease, and fails the open calls with `error`. */
  stop(error: MeshError): void {
    this.#calls.failAll(() => error)
    if (this.#link !== undefined) leave(this.#link)
  }

  #send(kind: number, body: Uint8Array): Link {
    const link = this.#components.links.to(this.#peer, MONITORING, 'normal')
    // The link table replaces a link when it finds a better connection.
    const former = this.#link
    this.#link = link
    if (former !== undefined && former !== link) {
      leave(former)
      if (kind !== Kind.watch) this.#due = Number.NEGATIVE_INFINITY
    }
    link.send(kind, body, true)
    return link
  }

  #answered(link: Link, kind: number, body: Uint8Array): void {
    const { id, value, error } = decodeAnswer(body)
    const call = this.#calls.get(link, id)
    if (call === undefined) return
    if (kind === Kind.item) {
      if (call.state.push(value) > MAX_ITEMS) throw new MeshError('ERR_LIMIT', `An answer has over ${MAX_ITEMS} items.`)
    } else if (error === undefined) call.resolve({ items: call.state, value })
    else call.reject(meshErrorOf(error.code, error.message))
  }
}

/** Frames that cannot leave would delay the node's drain, so such a link is reset instead. */
function leave(link: Link): void {
  if (link.closed) return
  if (link.attached && link.writable) link.send(Kind.unwatch, EMPTY, true)
  else link.abort(new MeshError('ERR_LINK_CLOSED', 'The observer no longer needs the link.'))
}
