/** The receive path: passes each frame of the publish-subscribe protocol to the way that handles its kind. */

import { MeshError } from '../../protocols/errors.ts'
import { decodeAcknowledgement, decodeSync } from '../../protocols/publish-subscribe/codec.ts'
import { FRAME, PUBLISH_SUBSCRIBE } from '../../protocols/publish-subscribe/constants.ts'
import { decodeMissed } from '../../protocols/publish-subscribe/missed-codec.ts'
import { validatePattern } from '../base/core/topic.ts'
import type { Link, LinkHandler } from '../links/types.ts'
import type { FrameHandler, Way, WayContext } from './way.ts'

export interface PubSubReceiverComponents
  extends Pick<WayContext, 'clock' | 'order' | 'pressure' | 'outbound' | 'compactFrames' | 'acknowledgements'> {
  readonly peerClocks: WayContext['peerClocks']
  readonly transit: WayContext['transit']
  readonly view: WayContext['view']
  readonly ways: readonly Way[]
  prefetchKeys(publisher: string): Promise<unknown> | undefined
  /** Answers the sync once the publisher's packets on the broadcast channel are delivered up to `number`. */
  syncChannel(publisher: string, channel: number, number: number, token: number): void
}

const MAX_PENDING_SYNCS = 4_096

/** It handles the frames that all ways share itself: acknowledgements, syncs, clock queries and notices of gaps. */
export class PubSubReceiver implements LinkHandler {
  readonly protocol = PUBLISH_SUBSCRIBE
  readonly lanes = ['normal'] as const
  readonly batched = true
  readonly retryOpen = true
  readonly resumable = true
  readonly counted = new Set<number>()
  readonly #c: PubSubReceiverComponents
  readonly #handlers = new Map<number, FrameHandler>()
  /** Tokens of unanswered syncs, by publisher. */
  readonly #syncs = new Map<string, number[]>()

  constructor(components: PubSubReceiverComponents) {
    this.#c = components
    const shared: Way = {
      frames: {
        [FRAME.sync]: ({ peer }, body) => this.#sync(peer, body),
        [FRAME.compact]: (link, body) => this.#unwrap(link, body)
      },
      controlFrames: {
        [FRAME.clockQuery]: ({ peer }, body) => components.peerClocks.onQuery(peer, body),
        [FRAME.clockAnswer]: ({ peer }, body) => components.peerClocks.onAnswer(peer, body),
        [FRAME.acknowledgement]: ({ peer }, body) => this.#acknowledged(peer, body),
        [FRAME.missed]: ({ peer }, body) => this.#missed(peer, body)
      }
    }
    for (const { frames = {}, controlFrames } of [shared, ...components.ways]) {
      for (const kind of Object.keys(frames)) this.counted.add(Number(kind))
      for (const [kind, handler] of Object.entries({ ...frames, ...controlFrames })) {
        this.#handlers.set(Number(kind), handler)
      }
    }
  }

  frame(link: Link, kind: number, body: Uint8Array): void {
    const handler = this.#handlers.get(kind)
    if (handler === undefined) throw new MeshError('ERR_PROTOCOL', `Unknown publish-subscribe frame kind ${kind}.`)
    handler(link, body)
    if (this.counted.has(kind)) this.#c.pressure.credit(link, body.length + this.#c.compactFrames.takeExpansion(link))
  }

  opened(link: Link): void {
    this.#c.transit.opened(link)
  }

  overdue({ peer }: Link): void {
    this.#c.view.overdue(peer)
  }

  resumed(link: Link): void {
    for (const way of this.#c.ways) way.linkResumed?.(link)
  }

  closed(link: Link, error?: Error): void {
    this.#c.transit.closed(link)
    if (link.direction === 'outbound') {
      this.#c.order?.severed(link.peer)
      this.#c.outbound.forget(link.peer, error !== undefined)
    }
    for (const way of this.#c.ways) way.linkClosed?.(link)
  }

  #acknowledged(peer: string, body: Uint8Array): void {
    const { token, subscribers } = decodeAcknowledgement(body)
    this.#c.acknowledgements.answer(peer, token, subscribers)
  }

  #missed(peer: string, body: Uint8Array): void {
    const notice = decodeMissed(body)
    for (const topic of notice.topics) validatePattern(topic)
    for (const way of this.#c.ways) way.missed?.(peer, notice)
  }

  #unwrap(link: Link, body: Uint8Array): void {
    const kind = body[0]!
    if (kind === FRAME.compact || !this.counted.has(kind))
      throw new MeshError('ERR_PROTOCOL', `A compact frame cannot wrap a frame of kind ${kind}.`)
    this.#handlers.get(kind)!(link, this.#c.compactFrames.unwrap(link, body))
  }

  #sync(publisher: string, body: Uint8Array): void {
    const { token, channel, number } = decodeSync(body)
    if (number === 0) this.#syncLink(publisher, token)
    else this.#c.syncChannel(publisher, channel, number, token)
  }

  /** The publisher may stop once it has the answer, so the keys of its sealed messages are fetched first. */
  #syncLink(publisher: string, token: number): void {
    const waiting = this.#syncs.get(publisher)
    if (waiting !== undefined) {
      if (waiting.length < MAX_PENDING_SYNCS) waiting.push(token)
      return
    }
    this.#syncs.set(publisher, [token])
    // By the end of the event-loop iteration, idle loops have begun to open the messages that they were given.
    this.#c.clock.endOfIteration(() => void this.#answerSyncs(publisher))
  }

  async #answerSyncs(publisher: string): Promise<void> {
    const tokens = this.#syncs.get(publisher)!.splice(0)
    await this.#c.prefetchKeys(publisher)
    for (const token of tokens) this.#c.outbound.acknowledge(publisher, token, 0)
    const later = this.#syncs.get(publisher)!
    this.#syncs.delete(publisher)
    for (const token of later) this.#syncLink(publisher, token)
  }
}
