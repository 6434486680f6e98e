/** The links that this node publishes over, and their flow control. */

import { MeshError } from '../../../protocols/errors.ts'
import { BatchWriter, convertBatch } from '../../../protocols/publish-subscribe/batch.ts'
import { encodeAcknowledgement } from '../../../protocols/publish-subscribe/codec.ts'
import { addPieces } from '../../../protocols/publish-subscribe/compact-frame.ts'
import { FRAME, MAX_BATCH_BYTES, PUBLISH_SUBSCRIBE } from '../../../protocols/publish-subscribe/constants.ts'
import type { LinkHeads } from '../../../protocols/publish-subscribe/head-slots.ts'
import { afterTimeLeft } from '../../base/deadline.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Transfer } from '../../links/progress.ts'
import type { Link, Links } from '../../links/types.ts'
import type { AbsentBacklog } from '../core/route.ts'

interface Peer {
  link: Link
  /** Ends the current wait for the link. */
  resume: (() => void) | undefined
  /** The link blocked for too long without progress, so its frames are dropped until it drains. */
  stalled: boolean
  timer: Timer | undefined
  /** The heads that this link has defined. */
  readonly heads: LinkHeads
  /** Ends with the latest frame that no retry would replace. */
  unrepeated?: Transfer
  /** The exact position of that frame's end, because small frames share a `Transfer`. */
  unrepeatedEnd?: number
  /** Frames that were accepted before a large one filled the link's queue. They follow it in order. */
  readonly deferred: { kind: number; body: Uint8Array }[]
}

/** A shorter frame holds no head, and a longer one is mostly data. */
const MIN_WRAPPED_BYTES = 192
const MAX_WRAPPED_BYTES = 2 * MAX_BATCH_BYTES
/** Senders wait while a frame is deferred, so only frames that were already being built count towards these limits. */
const MAX_DEFERRED_FRAMES = 256
/** Only the link's queue is charged to an absent peer, so little is kept beyond it. */
const MAX_DEFERRED_WHILE_ABSENT = 8
const MAX_DEFERRED_BYTES = 16 * 2 ** 20

export interface PublisherLinksListener {
  isAbsent(peer: string): boolean
  /** A link has capacity again, or has stalled and no longer blocks. */
  writable(): void
  dropped(peer: string, reason: string): void
}

/**
 * A receiver that grants no credit blocks the publisher for at most `stall` ms after the link's last progress. An absent
 * one does not block it. Its frames wait in its link's queue, and it counts as stalled once that is full.
 */
export class PublisherLinks {
  readonly #links: Links
  readonly #clock: Clock
  readonly #stall: number
  readonly #peers = new Map<string, Peer>()
  /** Builds the batches of wrapped frames. */
  readonly #pieces = new BatchWriter({ compact: true })
  readonly #onWritable: () => void
  readonly #isAbsent: (peer: string) => boolean
  /** Reports a frame that the peer will not get. */
  readonly onDropped: (peer: string, reason: string) => void

  constructor(links: Links, clock: Clock, stall: number, listener: PublisherLinksListener) {
    this.#onWritable = listener.writable
    this.onDropped = listener.dropped
    this.#isAbsent = listener.isAbsent
    this.#links = links
    this.#clock = clock
    this.#stall = stall
  }

  /** The peers with an open link. */
  get peers(): string[] {
    return [...this.#peers.keys()]
  }

  /** Does not open a link. */
  linkTo(peer: string): Link | undefined {
    return this.#peers.get(peer)?.link
  }

  /** Returns undefined after shutdown. */
  #peer(peer: string): Peer | undefined {
    const known = this.#peers.get(peer)
    if (known !== undefined && !known.link.closed) return known
    known?.timer?.cancel()
    const link = this.#open(peer)
    if (link === undefined) return undefined
    const heads = { batches: [], wrapped: [] }
    const fresh = { link, resume: undefined, stalled: false, timer: undefined, heads, deferred: [] }
    this.#peers.set(peer, fresh)
    return fresh
  }

  #open(peer: string): Link | undefined {
    try {
      return this.#links.to(peer, PUBLISH_SUBSCRIBE, 'normal')
    } catch {
      return undefined
    }
  }

  /** Returns false if any of the peers must be waited for. Retry after `writable` is called. */
  ready(peers: readonly string[]): boolean {
    let ready = true
    for (const name of peers) {
      const peer = this.#peer(name)
      if (peer === undefined || isWritable(peer) || peer.stalled || this.#isAbsent(name)) continue
      this.#wait(peer)
      ready = false
    }
    return ready
  }

  absentBacklog(peers: readonly string[]): AbsentBacklog {
    const absent = peers.filter(this.#isAbsent)
    if (absent.length === 0) return undefined
    return absent.some((name) => this.#peers.get(name)?.deferred.length) ? 'full' : 'open'
  }

  /** Whether the link is writable. Otherwise retry after `writable` is called. */
  hasRoom(name: string): boolean {
    const peer = this.#peer(name)
    if (peer === undefined) return false
    if (isWritable(peer)) return true
    this.#wait(peer)
    return false
  }

  #wait(peer: Peer): void {
    if (peer.resume !== undefined) return
    const { progress } = peer.link
    const timeLeft = (): number => progress.timeLeftToSend(progress.mark(), Number.NEGATIVE_INFINITY, this.#stall)
    peer.timer = afterTimeLeft(this.#clock, this.#stall, timeLeft, () => {
      peer.stalled = true
      this.#onWritable()
    })
    const done = () => {
      if (peer.resume !== done) return
      peer.resume = undefined
      peer.stalled = false
      peer.timer?.cancel()
      for (const { kind, body } of peer.deferred.splice(0)) this.#frame(peer.link.peer, peer, kind, body, true)
      this.#onWritable()
    }
    peer.resume = done
    // A link that has room is retired, and `forget` ends the wait.
    if (!peer.link.writable || peer.deferred.length > 0) peer.link.drained().then(done, done)
  }

  /** Sends a flow-controlled frame and returns how many peers accepted it. Calls `onDropped` for the others. */
  send(peers: readonly string[], kind: number, body: Uint8Array): number {
    let sent = 0
    for (const name of peers) {
      const peer = this.#accepting(name)
      if (peer !== undefined && this.#frame(name, peer, kind, body, true)) sent++
    }
    return sent
  }

  /**
   * Like `send` for the writer's compact batch. A batch that must wait for a full link is deferred in the plain form,
   * which depends on no heads of the link. `framed` adds the fields that precede the batch. Returns how many peers
   * accepted it, and the total bytes.
   */
  sendCompact(
    peers: readonly string[],
    kind: number,
    writer: BatchWriter,
    framed: (batch: Uint8Array) => Uint8Array
  ): { peers: number; bytes: number } {
    const sent = { peers: 0, bytes: 0 }
    const messages = writer.messages()
    let plain: Uint8Array | undefined
    for (const name of peers) {
      const peer = this.#accepting(name)
      if (peer === undefined) continue
      const heads = peer.heads.batches
      if (peer.deferred.length === 0) {
        try {
          const start = framed(writer.startFor(heads))
          peer.link.sendCompact(kind, start, messages, writer.expansion)
          writer.sentTo(heads)
          noteSent(peer, kind)
          sent.bytes += start.length + messages.length
          sent.peers++
          continue
        } catch {
          // The plain form is deferred or reported as dropped.
        }
      }
      plain ??= framed(convertBatch(writer.finish(), { compact: false }))
      if (!this.#frame(name, peer, kind, plain, true)) continue
      sent.bytes += plain.length
      sent.peers++
    }
    return sent
  }

  /** Returns undefined, and reports a dropped frame, if the peer takes none now. */
  #accepting(name: string): Peer | undefined {
    const peer = this.#peer(name)
    if (peer !== undefined && !this.#isStalled(name, peer)) return peer
    this.onDropped(name, peer === undefined ? 'ERR_STOPPED' : 'stalled')
    return undefined
  }

  #isStalled(name: string, { stalled, link, deferred }: Peer): boolean {
    return (stalled && !link.writable) || (deferred.length >= MAX_DEFERRED_WHILE_ABSENT && this.#isAbsent(name))
  }

  /** Sends a flow-controlled frame only if the link is writable. Otherwise retry after `writable` is called. */
  offer(name: string, kind: number, body: Uint8Array): boolean {
    if (!this.hasRoom(name)) return false
    try {
      this.#sendCounted(this.#peers.get(name)!, kind, body)
      return true
    } catch {
      // The link is closed or full. The caller retries.
      return false
    }
  }

  /** Sends a control frame, which needs no credit. */
  signal(peer: string, kind: number, body: Uint8Array): boolean {
    const linked = this.#peer(peer)
    return linked !== undefined && this.#frame(peer, linked, kind, body, false)
  }

  /** Answers a publisher's request for an acknowledgement. */
  acknowledge(publisher: string, token: number, subscribers: number): void {
    this.signal(publisher, FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }))
  }

  /** Wraps the frame if that saves heads. Throws like `Link.send`. */
  #sendCounted(peer: Peer, kind: number, body: Uint8Array): void {
    const mayWrap = body.length >= MIN_WRAPPED_BYTES && body.length <= MAX_WRAPPED_BYTES
    const heads = peer.heads.wrapped
    const writer = this.#pieces
    writer.clear()
    if (mayWrap) addPieces(writer, body)
    if (writer.expansion === 0) {
      peer.link.send(kind, body, true)
      return
    }
    const start = Buffer.concat([Uint8Array.of(kind), writer.startFor(heads)])
    peer.link.sendCompact(FRAME.compact, start, writer.messages(), writer.expansion)
    writer.sentTo(heads)
  }

  #frame(name: string, peer: Peer, kind: number, body: Uint8Array, counted: boolean): boolean {
    if (counted && peer.deferred.length > 0) return this.#defer(name, peer, kind, body)
    try {
      if (counted) this.#sendCounted(peer, kind, body)
      else peer.link.send(kind, body, false)
      noteSent(peer, kind)
      return true
    } catch (error) {
      if (reasonOf(error) === 'ERR_QUEUE_FULL') return this.#defer(name, peer, kind, body)
      this.onDropped(name, reasonOf(error))
      return false
    }
  }

  #defer(name: string, peer: Peer, kind: number, body: Uint8Array): boolean {
    const { deferred } = peer
    const bytes = deferred.reduce((sum, frame) => sum + frame.body.length, 0)
    if (deferred.length >= MAX_DEFERRED_FRAMES || bytes >= MAX_DEFERRED_BYTES) {
      this.onDropped(name, 'ERR_QUEUE_FULL')
      return false
    }
    deferred.push({ kind, body: new Uint8Array(body) })
    this.#wait(peer)
    return true
  }

  /** Discards frames that still await a connection to an incarnation that has ended. */
  discard(peer: string, failed = false): void {
    const link = this.#peers.get(peer)?.link
    this.forget(peer, failed)
    if (link?.attached === false) link.abort(new MeshError('ERR_LINK_CLOSED', `Peer ${peer} has left or restarted.`))
  }

  /** Reports the at-most-once publications that the link was carrying: if it has `failed`, all unacknowledged ones. */
  forget(peer: string, failed: boolean): void {
    const known = this.#peers.get(peer)
    if (known === undefined) return
    const { link, unrepeated, timer, resume } = known
    const isTravelling = unrepeated !== undefined && (!link.attached || link.progress.undelivered(unrepeated) > 0)
    if (isTravelling || (failed && isUnacknowledged(known))) this.onDropped(peer, 'ERR_LINK_CLOSED')
    timer?.cancel()
    this.#peers.delete(peer)
    if (link.retired && resume !== undefined) queueMicrotask(resume)
  }

  stop(): void {
    for (const { timer } of this.#peers.values()) timer?.cancel()
    this.#peers.clear()
  }
}

function noteSent(peer: Peer, kind: number): void {
  if (kind !== FRAME.messages && kind !== FRAME.asked && kind !== FRAME.packet) return
  const { progress, written, queued } = peer.link as StreamLink
  peer.unrepeated = progress.mark()
  peer.unrepeatedEnd = written + queued
}

function isUnacknowledged({ link, unrepeatedEnd }: Peer): boolean {
  const { resumable, written } = link as StreamLink
  return resumable !== undefined && unrepeatedEnd !== undefined && written - resumable.kept < unrepeatedEnd
}

/** Publications wait for a retired link to close. A steady publisher would otherwise never leave it. */
function isWritable({ link, deferred }: Peer): boolean {
  return link.writable && !link.retired && deferred.length === 0
}

function reasonOf(error: unknown): string {
  return (error as { code?: string }).code ?? 'ERR_LINK_CLOSED'
}
