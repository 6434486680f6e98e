import { readAcknowledgement, writeAcknowledgement } from '../../protocols/datagram/codec.ts'
import {
  BASE_BYTES,
  Content,
  HEADER_BYTES,
  MAX_BYTES,
  OVERHEAD,
  TAG_BYTES
} from '../../protocols/datagram/constants.ts'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import { Cursor } from '../../protocols/envelope/varint.ts'
import { encodeNumber } from '../../protocols/point-to-point/codec.ts'
import { Wakeup } from '../base/wakeup.ts'
import { AckTracker } from './core/ack-tracker.ts'
import { CongestionController } from './core/congestion.ts'
import { LossDetection, type PacketOutcome, type SentPacket } from './core/loss-detection.ts'
import { PathHealth } from './core/path-health.ts'
import { PathMtu } from './core/path-mtu.ts'
import { PathValidator } from './core/path-validator.ts'
import type { Keys } from './packet-cipher.ts'
import { contentsOf, type PacketContents, PROBE, SIZE_PROBE } from './packet-contents.ts'
import type { PathComponents, PathOwner } from './path-owner.ts'

/** Datagrams are put together here. */
const scratch = Buffer.allocUnsafeSlow(MAX_BYTES)

/** Datagrams to and from one peer: the driver of the machines that say how many, how large, which are lost, and whether at all. */
export class DatagramPath implements PacketOutcome<PacketContents> {
  /** Set once keys are agreed. Numbers go on under new ones. */
  keys: Keys | undefined
  readonly #components: PathComponents
  readonly #owner: PathOwner
  readonly #loss = new LossDetection<PacketContents>(this)
  readonly #congestion = new CongestionController()
  readonly #mtu: PathMtu
  readonly #standing: PathHealth
  readonly #reception = new AckTracker()
  readonly #whereabouts: PathValidator
  readonly #cursor = new Cursor()
  /** What must arrive, in the order of sending. Invariant: the first has not, but for what arrived since anything was sent. */
  readonly #awaited: PacketContents[] = []
  #number = 0
  #now = 0
  readonly #wakeup: Wakeup
  #useless = false

  constructor(components: PathComponents, owner: PathOwner) {
    this.#components = components
    this.#owner = owner
    this.#mtu = new PathMtu(components.socket.largest)
    this.#standing = new PathHealth(components.random)
    this.#whereabouts = new PathValidator(components.random)
    this.#wakeup = new Wakeup(
      components.clock,
      () => Math.min(this.#loss.due, this.#reception.due),
      (now) => this.#tick(now)
    )
  }

  /** The peer says where it takes datagrams; where it was heard from counts more. */
  told(endpoints: readonly Endpoint[]): void {
    if (this.#whereabouts.endpoints.length === 0) this.#whereabouts.endpoints = endpoints
  }

  get open(): boolean {
    return this.#standing.open
  }

  /** Monotonic ms when anything was sent, came, or was missed last. */
  get activeAt(): number {
    return this.#now
  }

  /** Whether a datagram with so many bytes of content may leave now. Asking finds out, in time, whether a closed path is open again. */
  takes(bytes: number): boolean {
    if (!this.#standing.open) {
      this.try()
      return false
    }
    const size = bytes + OVERHEAD
    return (
      size <= this.#mtu.size && this.#loss.bytes + size <= this.#congestion.window && this.#loss.takes(this.#number)
    )
  }

  /** The oldest that must arrive and is not known to have. */
  get oldest(): PacketContents | undefined {
    this.#tidy()
    return this.#awaited[0]
  }

  #tidy(): void {
    while (this.#awaited[0]?.settled) this.#awaited.shift()
  }

  /** `takes` has said yes. */
  send(parcel: PacketContents): void {
    if (parcel.certain) {
      this.#tidy()
      this.#awaited.push(parcel)
    }
    this.#now = this.#components.clock.monotonic()
    this.#transmit(parcel)
    this.#wakeup.arm()
  }

  /** Finds out whether datagrams get through, where it is time to. */
  try(): void {
    if (this.keys === undefined || this.#whereabouts.endpoints.length === 0) return
    this.#now = this.#components.clock.monotonic()
    if (!this.#standing.tries(this.#now)) return
    this.#forget()
    this.#probe(PROBE, BASE_BYTES)
    this.#wakeup.arm()
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  /** False for a number that came before, or so long ago that nobody knows. */
  isFresh(number: number): boolean {
    return !this.#reception.has(number)
  }

  /** What was sealed with our keys, and is fresh. Throws `ERR_MALFORMED`, `ERR_PROTOCOL`. */
  arrive(number: number, plaintext: Uint8Array, from: Endpoint): void {
    const now = this.#components.clock.monotonic()
    this.#now = now
    const cursor = this.#cursor.open(plaintext)
    const told = cursor.byte() !== 0 && this.#loss.acknowledged(readAcknowledgement(cursor), now)
    if (this.#useless) this.#judge()
    else if (this.#whereabouts.proved && (told || !this.#standing.failed)) this.#standing.proved(now)
    const at = cursor.position
    const asks = at < plaintext.length
    if (this.#reception.came(number, asks, now)) this.#heardFrom(from)
    if (asks) this.#owner.content(plaintext, at, number)
    // Unless an answer has said so.
    if (this.#reception.due <= now) this.#tell()
    this.#judge()
    this.#wakeup.arm()
  }

  #heardFrom(from: Endpoint): void {
    const token = this.#whereabouts.heardFrom(from, this.#now, this.#loss.roundTrip.timeout)
    if (token !== undefined) this.#aside(Content.challenge, token, [from])
  }

  /** The peer asks whether we are where it has sent this. */
  respond(token: number): void {
    this.#aside(Content.response, token)
  }

  /** The peer is where we have sent that, if we have. */
  responded(token: number): void {
    if (this.#whereabouts.repeated(token) && !this.#useless) this.#standing.proved(this.#components.clock.monotonic())
  }

  /** Nobody misses it where it is lost: what comes next from the peer, if only since this was not acknowledged, asks again. */
  #aside(kind: number, token: number, to?: readonly Endpoint[]): void {
    if (!this.#loss.takes(this.#number)) return
    const parcel = contentsOf(kind, encodeNumber(token))
    parcel.settled = true
    this.#transmit(parcel, to)
  }

  // ---- Fate --------------------------------------------------------------------------------------------------------

  arrived({ at, bytes }: SentPacket<PacketContents>, parcel: PacketContents): void {
    this.#mtu.arrived(bytes)
    this.#standing.arrived()
    const { latest, least } = this.#loss.roundTrip
    this.#congestion.arrived(bytes, at, this.#loss.bytes + bytes, latest - least, this.#now)
    if (parcel === PROBE || parcel === SIZE_PROBE) return
    parcel.settled = true
    this.#owner.arrived(parcel)
  }

  lost({ at, bytes, number }: SentPacket<PacketContents>, parcel: PacketContents): void {
    this.#mtu.lost(bytes)
    if (parcel === SIZE_PROBE) return
    this.#congestion.lost(at, this.#now)
    if (this.#standing.lost(this.#now)) this.#useless = true
    this.#missed(parcel)
    if (parcel.certain && !parcel.settled && parcel.number === number && !this.#useless) this.#repeat(parcel)
  }

  #repeat(parcel: PacketContents): void {
    if (this.takes(parcel.content.length)) this.#transmit(parcel)
    else this.#astray(parcel)
  }

  #astray(parcel: PacketContents): void {
    parcel.settled = true
    this.#owner.astray(parcel)
  }

  // ---- time --------------------------------------------------------------------------------------------------------

  #tick(now: number): void {
    this.#now = now
    if (now >= this.#reception.due) this.#tell()
    if (this.#loss.tick(now)) this.#timedOut()
    this.#judge()
    if (this.#standing.open && this.#loss.takes(this.#number)) {
      const size = this.#mtu.probe(now)
      if (size !== undefined) this.#probe(SIZE_PROBE, size)
    }
  }

  /**
   * Two datagrams, so that one more loss does not cost another time-out (RFC 9002 §6.2.4). Beside a large one a small one: if that
   * alone comes, it was the size.
   */
  #timedOut(): void {
    if (this.#standing.silent(this.#loss.timeouts, this.#now)) {
      this.#useless = true
      return
    }
    const [first, second = first] = this.#awaited.filter(({ settled }) => !settled)
    for (const parcel of [first, first !== undefined && isLarge(first) ? undefined : second]) {
      if (!this.#loss.takes(this.#number)) return
      if (parcel === undefined) this.#probe(PROBE, 0)
      else this.#transmit(parcel)
    }
  }

  /** Where datagrams are no use any longer, what must arrive goes another way. */
  #judge(): void {
    if (!this.#useless) return
    this.#useless = false
    this.#forget()
    for (const parcel of this.#awaited.splice(0)) if (!parcel.settled) this.#astray(parcel)
  }

  /** Of what is under way nothing will be heard. */
  #forget(): void {
    this.#mtu.forget()
    for (const parcel of this.#loss.forget()) this.#missed(parcel)
  }

  #missed(parcel: PacketContents): void {
    if (!parcel.certain && !parcel.settled && parcel !== PROBE && parcel !== SIZE_PROBE) this.#owner.lost(parcel)
  }

  /** Says what has come, with nothing else to say. */
  #tell(): void {
    this.#seal(this.#compose())
  }

  stop(): void {
    this.#wakeup.stop()
    this.keys = undefined
    this.#standing.open = false
  }

  // ---- datagrams ---------------------------------------------------------------------------------------------------

  #transmit(parcel: PacketContents, to?: readonly Endpoint[]): void {
    const at = this.#compose()
    scratch.set(parcel.content, at)
    parcel.number = this.#number
    const bytes = this.#seal(at + parcel.content.length, to)
    // What is lost elsewhere says nothing of this path: else whoever forges sources could have it given up.
    if (to === undefined) this.#follow(parcel, bytes)
  }

  /** `size`: bytes of the whole datagram at least. */
  #probe(parcel: PacketContents, size: number): void {
    const at = this.#compose()
    const end = Math.max(at + 1, size - HEADER_BYTES - TAG_BYTES)
    scratch.fill(0, at, end)
    this.#follow(parcel, this.#seal(end))
  }

  #follow(parcel: PacketContents, bytes: number): void {
    this.#loss.sent(this.#number - 1, bytes, parcel, this.#now)
  }

  /** Begins a datagram with what is to be acknowledged; returns where its content goes. */
  #compose(): number {
    const told = this.#reception.tell(this.#now)
    scratch[0] = told === undefined ? 0 : 1
    return told === undefined ? 1 : writeAcknowledgement(scratch, 1, told)
  }

  /** Sends what is in `scratch`; returns the bytes of the datagram. */
  #seal(end: number, to: readonly Endpoint[] = this.#whereabouts.endpoints): number {
    const { session, outbound } = this.keys!
    const datagram = outbound.seal(session, this.#number++, scratch.subarray(0, end))
    for (const endpoint of to) this.#components.socket.send(datagram, endpoint)
    return datagram.length
  }
}

/** Not every path takes it. */
function isLarge({ content }: PacketContents): boolean {
  return content.length + OVERHEAD > BASE_BYTES
}
