import { MeshError } from '../../protocols/errors.ts'
import { COUNTED, FIRST_PROTOCOL_KIND, Kind } from '../../protocols/framing/constants.ts'
import { FrameReader, type OnFrame } from '../../protocols/framing/frame-reader.ts'
import type { Credit } from '../../protocols/framing/messages.ts'
import type { Clock } from '../base/ports.ts'
import { releaseBuffer } from '../base/release-buffer.ts'
import { ReceiveCredit } from './credit.ts'
import type { Link, LinkHandler } from './types.ts'

/** What receiving needs of the table of links. */
export interface LinkReceiverOwner {
  readonly clock: Clock
  readonly limits: {
    /** What this end is ready to take: the hello of each of its streams. */
    readonly window: Credit
    readonly maxFrame: number
  }
  heard(peer: string): void
  /** Whether the peer may send so many more frames that cost no credit. */
  bears(peer: string, frames: number): boolean
}

/** What receiving needs of its link. */
export interface ReceiverLink extends Link {
  /** Whether the peer's hello has come. */
  readonly greeted: boolean
}

/**
 * The receiving half of a link: bytes become frames, for the protocol or for the link itself. Each has to cost what its kind costs:
 * credit, or part of what the peer may send without.
 */
export class LinkReceiver {
  readonly credit: ReceiveCredit
  /** Monotonic ms of the last bytes. */
  heardAt: number
  /** Monotonic ms since when an unfinished frame is held; -1: none. */
  unfinishedSince = -1
  readonly #owner: LinkReceiverOwner
  readonly #link: ReceiverLink
  readonly #handler: LinkHandler
  readonly #control: OnFrame
  readonly #reader: FrameReader

  /** `control` is given the frames that links say to each other; what it throws costs the peer the stream. */
  constructor(owner: LinkReceiverOwner, link: ReceiverLink, handler: LinkHandler, control: OnFrame) {
    const { window, maxFrame } = owner.limits
    this.#owner = owner
    this.#link = link
    this.#handler = handler
    this.#control = control
    this.heardAt = owner.clock.monotonic()
    this.credit = new ReceiveCredit(window, maxFrame)
    this.#reader = new FrameReader(maxFrame, (kind, body) => this.#frame(kind, body), releaseBuffer)
  }

  push(chunk: Uint8Array): void {
    const link = this.#link
    if (link.closed) return
    this.heardAt = this.#owner.clock.monotonic()
    this.#owner.heard(link.peer)
    try {
      this.#reader.push(chunk)
    } catch (error) {
      link.abort(error as Error)
      return
    }
    if (this.#reader.held === 0) this.unfinishedSince = -1
    else if (this.unfinishedSince < 0) this.unfinishedSince = this.heardAt
  }

  #frame(kind: number, body: Uint8Array): void {
    const link = this.#link
    if (link.closed) return
    // What is held after this belongs to another frame: chunks of a busy stream hardly ever end where frames do.
    this.unfinishedSince = -1
    if (!link.greeted && kind !== Kind.hello) throw new MeshError('ERR_PROTOCOL', 'the first frame is no hello')
    if (kind < FIRST_PROTOCOL_KIND) {
      this.#control(kind, body)
      return
    }
    if (kind >= COUNTED) {
      if (!this.credit.receive(body.length)) throw new MeshError('ERR_PROTOCOL', `${link.peer} sends beyond its credit`)
    } else {
      // Were it the sender's choice, a message without the bit would pass every bound that rests on credit.
      if (this.#handler.counted?.has(kind) === true) {
        throw new MeshError('ERR_PROTOCOL', `a frame of kind ${kind} that costs no credit`)
      }
      this.bear(1)
    }
    this.#handler.frame(link, kind & ~COUNTED, body)
  }

  /** Throws `ERR_LIMIT` where the peer sends too many frames that cost no credit. */
  bear(frames: number): void {
    if (this.#owner.bears(this.#link.peer, frames)) return
    throw new MeshError('ERR_LIMIT', `${this.#link.peer} sends too many frames that cost no credit`)
  }
}
