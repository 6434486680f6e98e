import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import { formatId } from '../../protocols/envelope/id.ts'
import type { Extra } from '../../protocols/envelope/outgoing.ts'
import type { Draft } from '../runtime/delivery/composer.ts'
import type { ConnectionTransport } from '../runtime/ports.ts'
import type { Receipt } from './types.ts'

/** What carried a message, where that was chosen for it; undefined: the connection that there was. */
export type Way = 'datagram' | ConnectionTransport | undefined

/** What the node that sent a message keeps of it. */
export interface ReceiptLog {
  /** What carries messages to a peer for which nothing was chosen. */
  transportTo(peer: string): string
  keep(receipt: SettledReceipt): void
  /** How many were receipts of what was stored, whose end has one more. */
  stored: number
}

/** What was sent, for `node.explain`. */
export interface SentFacts {
  readonly attributes: AttributeSet
  readonly extra: Extra | undefined
  /** Of the data as it was sent: a `DataCode`, and perhaps a `CompressionCode`; and its bytes, compressed or not. */
  readonly code: number
  readonly bytes: number
  /** Its bytes before. */
  readonly size: number
  /** Wall-clock ms. */
  readonly at: number
}

/** A receipt whose message has met its fate. The id becomes text, and the transport is looked up, when asked for. */
export class SettledReceipt implements Receipt {
  readonly status: Receipt['status']
  readonly attempts: number
  readonly peer: string
  readonly #log: ReceiptLog
  #way: Way
  readonly #ms: number
  readonly #counter: number
  readonly #attributes: AttributeSet
  readonly #extra: Extra | undefined
  readonly #code: number
  readonly #bytes: number
  readonly #size: number
  #id: string | undefined

  constructor(draft: Draft, status: Receipt['status'], attempts: number, peer: string, log: ReceiptLog, way: Way) {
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

  get way(): Way {
    return this.#way
  }
  /** Of a request, which is on record before anybody knows what carries it in the end. */
  set way(way: Way) {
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

/** The receipt of a message that is on disk or scheduled: `settled` is what comes of it. */
export class StoredReceipt extends SettledReceipt {
  readonly #end: Promise<Receipt>

  /** `peer`: whom it is meant for, or `''`. */
  constructor(
    draft: Draft,
    attempts: number,
    peer: string,
    log: ReceiptLog,
    end: Promise<Receipt>,
    status: 'stored' | 'scheduled' = 'stored'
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

  override get settled(): Promise<Receipt> {
    return this.#end
  }
}
