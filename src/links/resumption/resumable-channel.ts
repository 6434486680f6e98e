import { MeshError } from '../../../protocols/errors.ts'
import { ACK_BYTES, RecordType } from '../../../protocols/resumption/constants.ts'
import { encodeRecordHeader, RecordParser } from '../../../protocols/resumption/records.ts'
import type { Channel, ConnectionTransport } from '../../base/ports.ts'
import { partOf } from '../../base/release-buffer.ts'
import { mute } from './carrier.ts'
import { ReplayBuffer } from './replay-buffer.ts'

/** With this many unacknowledged bytes, a peer's busy channels wait. It is four stream windows of the largest size. */
const MAX_PEER_BYTES = 64 * 2 ** 20

/** Acknowledgements are late after the first number of sweeps. After the second, a failed connection would have closed. */
const LATE_SWEEPS = { from: 3, to: 30 }

const ignore = (): void => {}

/** Shared by all resumable channels with one peer. */
export interface ChannelOwner {
  /** The unacknowledged bytes of those channels. */
  kept: number
  suspended(channel: ResumableChannel): void
  ended(channel: ResumableChannel): void
}

/**
 * A channel that outlives its carrier. It is suspended while it has none, and ends only when either side says so.
 *
 * Invariants: each written byte reaches the peer's `onBytes` at most once and in order. `received` does not change
 * while the channel is suspended or held.
 */
export class ResumableChannel implements Channel {
  readonly peer: string
  readonly protocol: string
  readonly direction: 'inbound' | 'outbound'
  readonly ticket: string
  /** Every write is copied. */
  readonly buffered = 0
  /** That of the latest carrier. */
  transport: ConnectionTransport | undefined
  onBytes: (chunk: Uint8Array) => void = ignore
  onDrain: () => void = ignore
  onClose: (error?: Error) => void = ignore
  onResume: () => void = ignore
  received = 0
  /** The highest resume attempt that this side has made or accepted. */
  attempt = 0
  /** Why the latest carrier ended. */
  lossCause: Error | undefined
  /** Consecutive calls of `sweep` during which the peer owed an acknowledgement and sent none. */
  unansweredSweeps = 0
  /** Whether it was given up while it waited for a connection. */
  endedSuspended = false
  readonly #owner: ChannelOwner
  readonly #buffer = new ReplayBuffer()
  #carrier: Channel | undefined
  /** The position up to which the carrier has the data, and the `received` that the peer was last told. */
  #sent = 0
  #reported = 0
  #isCarrierFull = false
  #owesDrain = false
  #isPaused = false
  /** Set while a working carrier is being replaced. */
  #held: { readonly carrier: Channel; readonly released: Promise<void> } | undefined
  /** `ending`: the peer has closed, and the owner learns that after its pause. */
  #state: 'open' | 'ending' | 'closed' = 'open'

  constructor(owner: ChannelOwner, ticket: string, carrier: Channel) {
    this.#owner = owner
    this.ticket = ticket
    this.peer = carrier.peer
    this.protocol = carrier.protocol
    this.direction = carrier.direction
    this.#use(carrier)
  }

  get hasCarrier(): boolean {
    return this.#carrier !== undefined
  }

  get isSuspended(): boolean {
    return this.#carrier === undefined && this.#state === 'open'
  }

  /** Whether the way to the peer has probably failed, which can happen while the peer is still heard. */
  get isStalled(): boolean {
    return this.unansweredSweeps >= LATE_SWEEPS.from && this.unansweredSweeps <= LATE_SWEEPS.to
  }

  /** The bytes that the peer has not acknowledged. */
  get kept(): number {
    return this.#buffer.size
  }

  // ---- carriers ----------------------------------------------------------------------------------------------------

  /** Stops reading from the carrier, if any, so that `received` can go into a request. Returns a function that ends this. */
  hold(): (() => void) | undefined {
    const carrier = this.#carrier
    if (carrier === undefined) return undefined
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#held = { carrier, released: promise }
    carrier.pause()
    return () => {
      this.#held = undefined
      resolve()
      if (!this.#isPaused && this.#carrier === carrier) carrier.resume()
    }
  }

  /** Continues on a new carrier from the position that the peer has `received`. The peer must know this side's. */
  continueOn(carrier: Channel, received: number): void {
    this.#detach()?.abort(new MeshError('ERR_LINK_CLOSED', 'The link has moved to another stream.'))
    this.#use(carrier)
    this.#sent = received
    this.#reported = this.received
    try {
      this.#acknowledged(received)
    } catch (error) {
      this.abort(error as Error)
    }
    if (this.#state === 'open') this.onResume()
  }

  #use(carrier: Channel): void {
    this.#carrier = carrier
    this.transport = carrier.transport
    this.#isCarrierFull = false
    // The owner's callbacks may end the carrier in the middle of a chunk.
    const parser = new RecordParser({
      data: (chunk, from, to) => {
        if (this.#carrier !== carrier) return
        this.received += to - from
        this.onBytes(partOf(chunk, from, to))
      },
      control: (type, value) => {
        if (this.#carrier === carrier) this.#control(type, value)
      }
    })
    carrier.onBytes = (chunk) => {
      try {
        parser.push(chunk)
      } catch (error) {
        this.abort(error as Error)
      }
      this.#acknowledge(ACK_BYTES)
    }
    carrier.onDrain = () => {
      this.#isCarrierFull = false
      this.#acknowledge(1)
      this.#transmit()
    }
    carrier.onClose = (error) => {
      this.#detach()
      this.lossCause = error
      this.#owner.suspended(this)
    }
    if (this.#isPaused) carrier.pause()
  }

  #detach(): Channel | undefined {
    const carrier = this.#carrier
    this.#carrier = undefined
    return carrier && mute(carrier)
  }

  // ---- sending -----------------------------------------------------------------------------------------------------

  write(bytes: Uint8Array): boolean {
    if (this.#state !== 'open') return true
    if (bytes.length > 0) {
      const isNext = this.#sent === this.#buffer.written
      const record = this.#buffer.append(bytes)
      this.#owner.kept += bytes.length
      if (isNext) this.#send(record, this.#buffer.written)
    }
    this.#owesDrain = !this.#hasRoom
    return !this.#owesDrain
  }

  #send(record: Uint8Array, end: number): void {
    this.#sent = end
    if (this.#carrier?.write(record) === false) this.#isCarrierFull = true
  }

  get #canSend(): boolean {
    return this.#carrier !== undefined && !this.#isCarrierFull
  }

  get #hasRoom(): boolean {
    return this.#canSend && (this.#owner.kept < MAX_PEER_BYTES || this.kept < ACK_BYTES)
  }

  /** Retransmits what the carrier lacks. `isLast` ignores backpressure. */
  #transmit(isLast = false): void {
    while (this.#sent < this.#buffer.written && (isLast || this.#canSend)) {
      const { record, end } = this.#buffer.replay(this.#sent)
      this.#send(record, end)
    }
    if (isLast || !this.#owesDrain || !this.#hasRoom) return
    this.#owesDrain = false
    this.onDrain()
  }

  #acknowledged(position: number): void {
    const before = this.kept
    this.#buffer.acknowledge(position)
    this.#owner.kept -= before - this.kept
    this.unansweredSweeps = 0
    this.#transmit()
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  #control(type: number, value: number): void {
    if (type === RecordType.reset) {
      this.abort(new MeshError('ERR_LINK_CLOSED', `The ${this.protocol} stream was reset by the peer.`))
    } else if (type === RecordType.end) {
      this.#state = 'ending'
      const carrier = this.#detach()!
      carrier.close().catch(ignore)
      if (!this.#isPaused) this.#end(undefined)
    } else if (value <= this.#buffer.acknowledged || value > this.#sent) {
      throw new MeshError('ERR_PROTOCOL', `The peer acknowledged byte ${value}, which is not in flight.`)
    } else this.#acknowledged(value)
  }

  #acknowledge(minBytes: number): void {
    if (this.received - this.#reported < minBytes || !this.#canSend) return
    this.#reported = this.received
    this.#send(encodeRecordHeader(RecordType.ack, this.received), this.#sent)
  }

  /** Call about once a second. */
  sweep(): void {
    this.#acknowledge(1)
    this.#buffer.trim()
    if (this.kept > 0) this.unansweredSweeps++
  }

  /** The rest of the current chunk is still delivered. */
  pause(): void {
    this.#isPaused = true
    this.#carrier?.pause()
  }

  resume(): void {
    this.#isPaused = false
    if (this.#state === 'ending') this.#end(undefined)
    else if (this.#carrier !== this.#held?.carrier) this.#carrier?.resume()
  }

  // ---- ending ------------------------------------------------------------------------------------------------------

  /** A peer that misses the last record learns of the end when it tries to resume. */
  async close(): Promise<void> {
    // The peer discards a replaced carrier, with the bytes that are still on it.
    if (this.#held !== undefined) await this.#held.released
    if (this.#carrier !== undefined) this.#transmit(true)
    this.#acknowledge(1)
    const carrier = this.#detach()
    carrier?.write(encodeRecordHeader(RecordType.end))
    this.#release()
    await carrier?.close()
    this.#end(undefined)
  }

  abort(error: Error): void {
    this.endedSuspended ||= this.isSuspended
    const carrier = this.#detach()
    carrier?.write(encodeRecordHeader(RecordType.reset))
    carrier?.abort(error)
    this.#end(error)
  }

  #release(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#owner.kept -= this.kept
    this.#buffer.clear()
    this.#owner.ended(this)
  }

  #end(error: Error | undefined): void {
    this.#release()
    const notify = this.onClose
    this.onClose = ignore
    notify(error)
  }
}
