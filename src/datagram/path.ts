/** The UDP path to one peer. Drives loss detection, congestion control, MTU discovery and address validation. */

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
import { Cursor } from '../../protocols/envelope/bytes/varint.ts'
import { encodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { Random } from '../base/core/machine.ts'
import type { Clock, DatagramSocket } from '../base/ports.ts'
import { Wakeup } from '../base/wakeup.ts'
import { AckTracker } from './core/ack-tracker.ts'
import { CongestionController } from './core/congestion.ts'
import { LossDetection, type PacketOutcome, type SentPacket } from './core/loss-detection.ts'
import { PathHealth } from './core/path-health.ts'
import { PathMtu } from './core/path-mtu.ts'
import { PathValidator } from './core/path-validator.ts'
import type { Keys } from './packet-cipher.ts'
import { contentsOf, type PacketContents, PROBE, SIZE_PROBE } from './packet-contents.ts'

export interface PathComponents {
  clock: Clock
  random: Random
  socket: Pick<DatagramSocket, 'send' | 'largest'>
}

export interface PathOwner {
  /** Handles content that starts at offset `at`. Throws if it is invalid. */
  content(bytes: Uint8Array, at: number, number: number): void
  /** The peer acknowledged the content. */
  arrived(packet: PacketContents): void
  /** Unreliable content was lost. */
  lost(packet: PacketContents): void
  /** Reliable content cannot be sent by datagram and must use the link. */
  fallBack(packet: PacketContents): void
}

/** Shared buffer for assembling packets. */
const scratch = Buffer.allocUnsafeSlow(MAX_BYTES)

export class DatagramPath implements PacketOutcome<PacketContents> {
  /** Set after key agreement. Packet numbers continue across key changes. */
  keys: Keys | undefined
  readonly #components: PathComponents
  readonly #owner: PathOwner
  readonly #loss = new LossDetection<PacketContents>(this)
  readonly #congestion = new CongestionController()
  readonly #mtu: PathMtu
  readonly #health: PathHealth
  readonly #acks = new AckTracker()
  readonly #validator: PathValidator
  readonly #cursor = new Cursor()
  /** Reliable content in send order. Settled entries are removed lazily from the front. */
  readonly #awaited: PacketContents[] = []
  #number = 0
  #now = 0
  readonly #wakeup: Wakeup
  #failed = false

  constructor(components: PathComponents, owner: PathOwner) {
    this.#components = components
    this.#owner = owner
    this.#mtu = new PathMtu(components.socket.largest)
    this.#health = new PathHealth(components.random)
    this.#validator = new PathValidator(components.random)
    this.#wakeup = new Wakeup(
      components.clock,
      () => Math.min(this.#loss.due, this.#acks.due),
      (now) => this.#tick(now)
    )
  }

  /** Sets the peer's advertised addresses, unless an address is already known. */
  setAdvertised(endpoints: readonly Endpoint[]): void {
    if (this.#validator.endpoints.length === 0) this.#validator.endpoints = endpoints
  }

  get open(): boolean {
    return this.#health.open
  }

  /** Monotonic time of the last send, receive or timer. */
  get activeAt(): number {
    return this.#now
  }

  /** Whether this much content can be sent now. On a closed path, it sends a probe if one is due. */
  takes(bytes: number): boolean {
    if (!this.#health.open) {
      this.try()
      return false
    }
    const size = bytes + OVERHEAD
    return (
      size <= this.#mtu.size && this.#loss.bytes + size <= this.#congestion.window && this.#loss.takes(this.#number)
    )
  }

  /** The oldest unacknowledged reliable content. */
  get oldest(): PacketContents | undefined {
    this.#prune()
    return this.#awaited[0]
  }

  #prune(): void {
    while (this.#awaited[0]?.settled) this.#awaited.shift()
  }

  /** Requires that `takes` returned true. */
  send(packet: PacketContents): void {
    if (packet.reliable) {
      this.#prune()
      this.#awaited.push(packet)
    }
    this.#now = this.#components.clock.monotonic()
    this.#transmit(packet)
    this.#wakeup.arm()
  }

  /** Probes a closed path if its backoff has ended. */
  try(): void {
    if (this.keys === undefined || this.#validator.endpoints.length === 0) return
    this.#now = this.#components.clock.monotonic()
    if (!this.#health.tries(this.#now)) return
    this.#forget()
    this.#probe(PROBE, BASE_BYTES)
    this.#wakeup.arm()
  }

  // ---- receiving ---------------------------------------------------------------------------------------------------

  /** False for a duplicate, or a number older than the replay window. */
  isFresh(number: number): boolean {
    return !this.#acks.has(number)
  }

  /** Handles a fresh, decrypted packet. Throws `ERR_MALFORMED` or `ERR_PROTOCOL`. */
  arrive(number: number, plaintext: Uint8Array, from: Endpoint): void {
    const now = this.#components.clock.monotonic()
    this.#now = now
    const cursor = this.#cursor.open(plaintext)
    const hasNewAcks = cursor.byte() !== 0 && this.#loss.acknowledged(readAcknowledgement(cursor), now)
    if (this.#failed) this.#handleFailure()
    else if (this.#validator.proved && (hasNewAcks || !this.#health.failed)) this.#health.proved(now)
    const at = cursor.position
    const isAckEliciting = at < plaintext.length
    if (this.#acks.received(number, isAckEliciting, now)) this.#receivedFrom(from)
    if (isAckEliciting) this.#owner.content(plaintext, at, number)
    // A reply may already have carried the acknowledgement.
    if (this.#acks.due <= now) this.#sendAck()
    this.#handleFailure()
    this.#wakeup.arm()
  }

  #receivedFrom(from: Endpoint): void {
    const token = this.#validator.receivedFrom(from, this.#now, this.#loss.roundTrip.timeout)
    if (token !== undefined) this.#sendOnce(Content.challenge, token, [from])
  }

  /** Answers an address challenge. */
  respond(token: number): void {
    this.#sendOnce(Content.response, token)
  }

  /** Handles the response to an address challenge. */
  responded(token: number): void {
    if (this.#validator.repeated(token) && !this.#failed) this.#health.proved(this.#components.clock.monotonic())
  }

  /** Sends a challenge or response once. If it is lost, the next packet triggers a new challenge. */
  #sendOnce(kind: number, token: number, to?: readonly Endpoint[]): void {
    if (!this.#loss.takes(this.#number)) return
    const packet = contentsOf(kind, encodeNumber(token))
    packet.settled = true
    this.#transmit(packet, to)
  }

  // ---- packet outcomes ----

  arrived({ at, bytes }: SentPacket<PacketContents>, packet: PacketContents): void {
    this.#mtu.arrived(bytes)
    this.#health.arrived()
    const { latest, min } = this.#loss.roundTrip
    this.#congestion.arrived(bytes, at, this.#loss.bytes + bytes, latest - min, this.#now)
    if (packet === PROBE || packet === SIZE_PROBE) return
    packet.settled = true
    this.#owner.arrived(packet)
  }

  lost({ at, bytes, number }: SentPacket<PacketContents>, packet: PacketContents): void {
    this.#mtu.lost(bytes)
    if (packet === SIZE_PROBE) return
    this.#congestion.lost(at, this.#now)
    if (this.#health.lost(this.#now)) this.#failed = true
    this.#missed(packet)
    if (packet.reliable && !packet.settled && packet.number === number && !this.#failed) this.#retransmit(packet)
  }

  #retransmit(packet: PacketContents): void {
    if (this.takes(packet.content.length)) this.#transmit(packet)
    else this.#fallBack(packet)
  }

  #fallBack(packet: PacketContents): void {
    packet.settled = true
    this.#owner.fallBack(packet)
  }

  // ---- time --------------------------------------------------------------------------------------------------------

  #tick(now: number): void {
    this.#now = now
    if (now >= this.#acks.due) this.#sendAck()
    if (this.#loss.tick(now)) this.#timedOut()
    this.#handleFailure()
    if (this.#health.open && this.#loss.takes(this.#number)) {
      const size = this.#mtu.probe(now)
      if (size !== undefined) this.#probe(SIZE_PROBE, size)
    }
  }

  /**
   * Sends two packets, so that a single loss does not cause another timeout (RFC 9002 §6.2.4). A large packet is paired
   * with a small one to detect an MTU problem.
   */
  #timedOut(): void {
    if (this.#health.silent(this.#loss.timeouts, this.#now)) {
      this.#failed = true
      return
    }
    const [first, second = first] = this.#awaited.filter(({ settled }) => !settled)
    for (const packet of [first, first !== undefined && isLarge(first) ? undefined : second]) {
      if (!this.#loss.takes(this.#number)) return
      if (packet === undefined) this.#probe(PROBE, 0)
      else this.#transmit(packet)
    }
  }

  /** Moves reliable content to the link if the path has failed. */
  #handleFailure(): void {
    if (!this.#failed) return
    this.#failed = false
    this.#forget()
    for (const packet of this.#awaited.splice(0)) if (!packet.settled) this.#fallBack(packet)
  }

  /** Abandons all packets in flight. */
  #forget(): void {
    this.#mtu.forget()
    for (const packet of this.#loss.forget()) this.#missed(packet)
  }

  #missed(packet: PacketContents): void {
    if (!packet.reliable && !packet.settled && packet !== PROBE && packet !== SIZE_PROBE) this.#owner.lost(packet)
  }

  #sendAck(): void {
    this.#seal(this.#compose())
  }

  stop(): void {
    this.#wakeup.stop()
    this.keys = undefined
    this.#health.open = false
  }

  // ---- datagrams ---------------------------------------------------------------------------------------------------

  #transmit(packet: PacketContents, to?: readonly Endpoint[]): void {
    const at = this.#compose()
    scratch.set(packet.content, at)
    packet.number = this.#number
    const bytes = this.#seal(at + packet.content.length, to)
    // Packets to unvalidated addresses are not tracked. Otherwise spoofed sources could make the path fail.
    if (to === undefined) this.#track(packet, bytes)
  }

  /** Pads the packet to at least `size` bytes. */
  #probe(packet: PacketContents, size: number): void {
    const at = this.#compose()
    const end = Math.max(at + 1, size - HEADER_BYTES - TAG_BYTES)
    scratch.fill(0, at, end)
    this.#track(packet, this.#seal(end))
  }

  #track(packet: PacketContents, bytes: number): void {
    this.#loss.sent(this.#number - 1, bytes, packet, this.#now)
  }

  /** Starts a packet with any pending acknowledgement, and returns the content offset. */
  #compose(): number {
    const hasNewAcks = this.#acks.takeAck(this.#now)
    scratch[0] = hasNewAcks === undefined ? 0 : 1
    return hasNewAcks === undefined ? 1 : writeAcknowledgement(scratch, 1, hasNewAcks)
  }

  /** Encrypts and sends `scratch`, and returns the packet size. */
  #seal(end: number, to: readonly Endpoint[] = this.#validator.endpoints): number {
    const { session, outbound } = this.keys!
    const datagram = outbound.seal(session, this.#number++, scratch.subarray(0, end))
    for (const endpoint of to) this.#components.socket.send(datagram, endpoint)
    return datagram.length
  }
}

/** Whether the packet exceeds the size that every path supports. */
function isLarge({ content }: PacketContents): boolean {
  return content.length + OVERHEAD > BASE_BYTES
}
