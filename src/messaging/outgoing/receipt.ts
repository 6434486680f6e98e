/** Implementations of the public `Receipt`. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Extra } from '../../../protocols/envelope/header/outgoing.ts'
import { formatId } from '../../../protocols/envelope/message/id.ts'
import type { ConnectionTransport } from '../../base/ports.ts'
import type { Receipt } from '../types.ts'
import type { Draft } from './message-builder.ts'

/** The transport selected for a message. Undefined means the peer's default connection. */
export type SendPath = 'datagram' | ConnectionTransport | undefined

/** The sender's log of recent receipts. */
export interface ReceiptLog {
  /** The transport of the peer's default connection. */
  transportTo(peer: string): string
  keep(receipt: SettledReceipt): void
  /** The number of interim receipts. Their messages get a second, final receipt. */
  stored: number
}

/** The recorded details of a send, for `node.explain`. */
export interface SentFacts {
  readonly attributes: AttributeSet
  readonly extra: Extra | undefined
  /** The payload's `DataCode` and any `CompressionCode`. `bytes` is its size on the wire. */
  readonly code: number
  readonly bytes: number
  /** The payload's size before compression. */
  readonly size: number
  /** Wall-clock ms. */
  readonly at: number
}

/** A final receipt. The id is formatted and the transport looked up lazily. */
export class SettledReceipt implements Receipt {
  readonly status: Receipt['status']
  readonly attempts: number
  readonly peer: string
  readonly #log: ReceiptLog
  #way: SendPath
  readonly #ms: number
  readonly #counter: number
  readonly #attributes: AttributeSet
  readonly #extra: Extra | undefined
  readonly #code: number
  readonly #bytes: number
  readonly #size: number
  #id: string | undefined

  constructor(draft: Draft, status: Receipt['status'], attempts: number, peer: string, log: ReceiptLog, way: SendPath) {
    this.status = status
    this.attempts = attempts
    this.peer = peer
    this.#log = log
    this.#way = way
    this.#id = draft.id
    this.#ms = draft.ms
    this.#counter = draft.counter
    this.#attributes = draft.attributes
    this.#extra = draft.extra
    this.#code = draft.code
    this.#bytes = draft.data.length
    this.#size = draft.size
    log.keep(this)
  }

  get id(): string {
    return (this.#id ??= formatId(this.#ms, this.#counter, this.#attributes.lineage!))
  }

  get way(): SendPath {
    return this.#way
  }
  /** A request is logged before its final transport is known. */
  set way(way: SendPath) {
    this.#way = way
  }

  get transport(): string {
    return this.#way ?? this.#log.transportTo(this.peer)
  }

  get route(): string {
    const { transport } = this
    return transport === 'local' ? 'local' : transport === 'relay' ? 'relayed' : 'direct'
  }

  get settled(): Promise<Receipt> {
    return Promise.resolve(this)
  }

  get facts(): SentFacts {
    return {
      attributes: this.#attributes,
      extra: this.#extra,
      code: this.#code,
      bytes: this.#bytes,
      size: this.#size,
      at: this.#ms
    }
  }

  toJSON(): Record<string, unknown> {
    const { id, status, attempts, transport, route, peer } = this
    return { id, status, attempts, transport, route, peer }
  }

  [Symbol.for('nodejs.util.inspect.custom')](): Record<string, unknown> {
    return this.toJSON()
  }
}

/** The receipt of a message that is on disk, scheduled or resolved early: `settled` gives its final outcome. */
export class StoredReceipt extends SettledReceipt {
  #end: Promise<Receipt>
  /** Called at the first read of `settled`. It may replace the promise with an equivalent one. */
  onSettledRead: ((end: Promise<Receipt>) => Promise<Receipt>) | undefined

  /** `peer` is the intended node, or `''`. */
  constructor(
    draft: Draft,
    attempts: number,
    peer: string,
    log: ReceiptLog,
    end: Promise<Receipt>,
    status: 'stored' | 'scheduled' | 'sent' = 'stored'
  ) {
    super(draft, status, attempts, peer, log, undefined)
    log.stored++
    this.#end = end
  }

  override get transport(): string {
    return this.peer === '' ? 'none' : super.transport
  }

  override get route(): string {
    return this.peer === '' ? 'none' : super.route
  }

  /** Like `settled`, for an observer that is not the sender and therefore must not trigger `onSettledRead`. */
  get outcome(): Promise<Receipt> {
    return this.#end
  }

  override get settled(): Promise<Receipt> {
    this.#end = this.onSettledRead?.(this.#end) ?? this.#end
    this.onSettledRead = undefined
    return this.#end
  }
}
