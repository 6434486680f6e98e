/** The reading side of cursors: opens at-least-once subscriptions and passes them the frames of their publishers. */

import { MeshError } from '../../../protocols/errors.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import {
  type CursorBacklogs,
  decodeBacklogs,
  decodeNotices,
  encodeAsks
} from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { Link } from '../../links/types.ts'
import type { Store } from '../../storage/types.ts'
import { readsLogs, YIELDS } from '../common/options.ts'
import { randomId } from '../common/random-id.ts'
import type { Memory, SubscribeOptions } from '../common/types.ts'
import type { CursorInterest } from '../core/interest.ts'
import type { LocalReader } from '../cursor/core/cursor.ts'
import type { CursorWay } from '../cursor/cursor-way.ts'
import { CURSOR_PREFIX, type PeerListener } from '../interest/interest-view.ts'
import { logStartOf } from '../log/log-start.ts'
import { STORED } from '../subscription/backlog.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import { RunCopier } from '../subscription/run-copier.ts'
import type { FrameHandlers, Subscribed, SubscribeRequest, Way, WayContext } from '../way.ts'
import { InboundLog, type InboundLogComponents } from './inbound-log.ts'
import { LogFeed, type LogFeedComponents, type Source } from './log-feed.ts'
import { type PositionStorage, PositionStore } from './position-store.ts'

export class ReaderWay implements Way {
  readonly frames: FrameHandlers = {
    [FRAME.entries]: (link, body) => this.#inbound(link.peer).entries(link, body),
    [FRAME.notices]: (link, body) => this.#inbound(link.peer).notices(link, decodeNotices(body))
  }
  readonly controlFrames: FrameHandlers = {
    [FRAME.backlogs]: ({ peer }, body) => this.backlogs(peer, decodeBacklogs(body))
  }
  readonly peers: PeerListener = {
    up: (peer) => {
      for (const source of this.#logs.get(peer)?.sources ?? []) source.feed.up(source)
    },
    down: (peer, _mayReturn, witnessed) => {
      for (const source of this.#logs.get(peer)?.sources ?? []) source.feed.down(source, witnessed)
    },
    gone: (peer) => this.#logs.get(peer)?.gone()
  }
  readonly #c: WayContext & InboundLogComponents & LogFeedComponents
  readonly #way: CursorWay
  readonly #feeds = new Map<number, LogFeed>()
  readonly #logs = new Map<string, InboundLog>()
  /** The agent and name of each open durable subscription. */
  readonly #names = new Set<string>()
  readonly #asking: Source[] = []
  #store: Store | undefined
  /** It starts at random, because a publisher may still be sending to the subscriptions of this node's last process. */
  #serial: number | undefined

  constructor(context: WayContext, way: CursorWay) {
    this.#way = way
    this.#c = {
      ...context,
      feeds: this.#feeds,
      copier: new RunCopier(),
      answerLocally: (acks) => way.cursors.acknowledged(context.self, acks),
      answer: (source) => this.#logs.get(source.publisher)?.answer(source),
      ask: (source) => this.#ask(source),
      added: (source) => void this.#inbound(source.publisher).sources.add(source),
      removed: (source) => {
        this.#logs.get(source.publisher)?.sources.delete(source)
        this.#prune(source.publisher)
      }
    }
  }

  open({ store }: Memory): void {
    this.#store = store
  }

  #inbound(publisher: string): InboundLog {
    let log = this.#logs.get(publisher)
    if (log === undefined) this.#logs.set(publisher, (log = new InboundLog(publisher, this.#c)))
    return log
  }

  #ask(source: Source): void {
    if (this.#asking.push(source) > 1) return
    const { self, clock, outbound } = this.#c
    clock.endOfIteration(() => {
      for (const [publisher, sources] of Map.groupBy(this.#asking.splice(0), (one) => one.publisher)) {
        const ids = sources.map(({ feed }) => feed.id)
        if (publisher === self) this.#way.cursors.asked(self, ids)
        else outbound.signal(publisher, FRAME.asks, encodeAsks(ids))
      }
    })
  }

  #prune(publisher: string): void {
    if (this.#logs.get(publisher)?.isUnused) this.#logs.delete(publisher)
  }

  backlogs(publisher: string, { session, backlogs }: CursorBacklogs): void {
    for (const backlog of backlogs) this.#feeds.get(backlog.id)?.backlog(publisher, session, backlog)
  }

  linkClosed(link: Link): void {
    this.#logs.get(link.peer)?.unlinked(link)
    this.#prune(link.peer)
  }

  /** Throws `ERR_NO_DATA_DIR` or `ERR_ALREADY_REGISTERED`. */
  subscribe(request: SubscribeRequest): Subscribed {
    const { options, owner } = request
    if (options.durable) this.#checkName(owner, options.name!)
    const subscription = new ReliableSubscription(request, this.#c)
    const announce = this.feed(subscription, options, options.durable ? this.#store : undefined)
    return { subscription, announce, failed: (error) => subscription.fail(error as MeshError) }
  }

  #checkName(owner: string, name: string): void {
    if (!this.#store?.durable) {
      const message = 'A durable subscription requires a node with a dataDir.'
      throw new MeshError('ERR_NO_DATA_DIR', message, { details: { key: 'durable' } })
    }
    if (!this.#names.has(`${owner}\n${name}`)) return
    const message = `Agent "${owner}" already has an open durable subscription named "${name}".`
    throw new MeshError('ERR_ALREADY_REGISTERED', message, { details: { name } })
  }

  /**
   * Opens the subscription's cursor in this node's log. Returns the call that announces it to the other publishers.
   * `storage` keeps the positions of a durable one.
   */
  feed(subscription: ReliableSubscription, options: SubscribeOptions, storage?: PositionStorage): () => Promise<void> {
    const { self, announcer, reliableLocal } = this.#c
    const { cursors } = this.#way
    const { pattern, owner: agent, signal } = subscription
    const { name, durable } = options
    const id = (this.#serial = (this.#serial ?? randomId(this.#c.rng) % 2 ** 27) + 1)
    const positions = storage && new PositionStore(storage, agent, name!)
    const feed = new LogFeed(this.#c, id, subscription, readsLogs(options) ? logStartOf(options) : undefined, positions)
    const kind = kindOf(options)
    const { newest } = cursors.log
    const interestOf = (): CursorInterest => ({ pattern, agent, name, kind, seeks: feed.seeks })
    const begin = (): void => {
      signal.throwIfAborted()
      this.#feeds.set(id, feed)
      cursors.subscribe(id, { ...interestOf(), peer: self }, { reader: this.#localReader(feed), position: newest })
    }
    if (kind === 'live') reliableLocal.add(subscription)
    const reserved = durable === true ? `${agent}\n${name}` : undefined
    if (reserved !== undefined) this.#names.add(reserved)
    let withdraw: (() => void) | undefined
    let isClosed = false
    let isForgetting = false
    const close = async (): Promise<void> => {
      this.#feeds.delete(id)
      this.#c.copier.reset()
      if (kind === 'live') reliableLocal.remove(subscription)
      cursors.unsubscribe(self, id)
      withdraw?.()
      try {
        await feed.close()
      } finally {
        isClosed = true
        if (!isForgetting) this.#names.delete(reserved!)
      }
    }
    const forget = async (closed: Promise<void>): Promise<void> => {
      if (reserved !== undefined && isClosed) this.#checkName(agent, name!)
      if (reserved !== undefined) this.#names.add(reserved)
      isForgetting = true
      try {
        await closed
        if (reserved !== undefined) await positions!.forget()
        if (durable)
          await this.#way.deleteEverywhere({ agent, name, pattern, peer: durable === true ? self : undefined })
      } finally {
        this.#names.delete(reserved!)
      }
    }
    subscription.feed = { source: feed, close, forget }
    const loaded = positions === undefined ? begin() : feed.load().then(begin)
    // A caller that does not await `ready` gets the error from its loop.
    loaded?.catch((error) => subscription.fail(error))
    return async () => {
      await loaded
      signal.throwIfAborted()
      const announcement = announcer.addEntry(interestOf(), signal, CURSOR_PREFIX + id)
      withdraw = announcement.withdraw
      await announcement.announced
    }
  }

  #localReader(feed: LogFeed): LocalReader {
    const { self, stats } = this.#c
    const { cursors } = this.#way
    const { subscription } = feed
    let source: Source | undefined
    return {
      get isFull(): boolean {
        return subscription.isFullFor(self)
      },
      get isBacklogged(): boolean {
        return subscription.isBacklogged
      },
      notice: (notice) => this.#inbound(self).notices(undefined, { header: cursors.header(32), notices: [notice] }),
      entry: (sequence, time, topic, bytes, head, after) => {
        const log = this.#inbound(self)
        if (source?.received !== after || feed.keepsPositions || subscription.isOverfull)
          source = feed.follow(self, cursors.header(2), after, log)
        if (source === undefined) return
        if (feed.admits(source, log)) feed.entry(source, sequence, time, topic, bytes, head, STORED, true)
        stats.delivered++
        if (!feed.keepsPositions && !subscription.isFullFor(self) && source.received === sequence) return
        // The cursor pauses by itself, and must be told when the queue has room again.
        if (subscription.isFullFor(self)) source.state = 'paused'
        log.answer(source)
      }
    }
  }
}

function kindOf(options: SubscribeOptions): CursorInterest['kind'] {
  if (options.durable) return options.durable === true ? 'durable' : 'replicated'
  if (YIELDS in options) return 'yielding'
  return readsLogs(options) ? 'log' : 'live'
}
