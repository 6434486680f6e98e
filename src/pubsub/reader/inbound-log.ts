/** Applies one publisher's frames to the subscriptions of this node, in order, and answers them. */

import { decodeStamp } from '../../../protocols/causality/block-decoder.ts'
import { DeliveryPath, deliveryPathOf, isDualPath } from '../../../protocols/causality/constants.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { BatchReader, isSameStamp } from '../../../protocols/publish-subscribe/batch.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import {
  type CursorAck,
  type CursorAcks,
  type CursorNotices,
  decodeEntries,
  type Entries,
  encodeAcks,
  type Span
} from '../../../protocols/publish-subscribe/cursor-codec.ts'
import type { LogHeader, Seek } from '../../../protocols/publish-subscribe/messages.ts'
import { BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { matches } from '../../base/core/topic-pattern.ts'
import type { OrderedMessage } from '../../causality/ordered-message.ts'
import type { Link } from '../../links/types.ts'
import { STORED } from '../subscription/backlog.ts'
import { EntryBlock } from '../subscription/entry-block.ts'
import type { RunCopier } from '../subscription/run-copier.ts'
import type { WayContext } from '../way.ts'
import type { LogFeed, Source } from './log-feed.ts'

export interface InboundLogComponents
  extends Pick<WayContext, 'self' | 'clock' | 'order' | 'limits' | 'stats' | 'admission' | 'compactFrames'> {
  /** By subscription id. */
  readonly feeds: ReadonlyMap<number, LogFeed>
  readonly copier: RunCopier
  /** Answers this node's own log. */
  answerLocally(acks: CursorAcks): void
}

/** A part of a frame. It is applied once it and all earlier parts are released. */
interface Step {
  readonly isReleased: boolean
  apply(): void
}

const MAX_ANSWERS = 1_024

/** Consecutive entries of a span that share a causal stamp, or have none. */
class Run implements Step, OrderedMessage {
  readonly published = true
  isReleased = true
  readonly blocks: EntryBlock[] = []
  length = 0
  readonly apply: () => void
  readonly #released: () => void

  constructor(apply: (run: Run) => void, released: () => void) {
    this.apply = () => apply(this)
    this.#released = released
  }

  deliver(): void {
    this.isReleased = true
    this.#released()
  }

  /** Still delivered: the subscription may be newer than the publication, in which case nothing waited for it. */
  late(): void {
    this.deliver()
  }

  wait(): void {}
}

/** Causal order may hold a run back. Everything after it then waits too, because a cursor reads a log in order. */
export class InboundLog {
  readonly publisher: string
  readonly sources = new Set<Source>()
  readonly #c: InboundLogComponents
  readonly #steps: Step[] = []
  /** The latest header of an `entries` frame on each link. */
  readonly #headers = new WeakMap<Link, LogHeader>()
  readonly #unanswered = new Set<Source>()
  readonly #closed = new BoundedSet<number>(MAX_ANSWERS)
  /** The link of the latest frame. Cleared on close, so that the connection's buffers can be collected. */
  #link: Link | undefined
  /** The serials of the latest frame, and of the latest that has been applied. */
  #received = 0
  #released = 0
  #isApplying = false
  #isScheduled = false

  constructor(publisher: string, components: InboundLogComponents) {
    this.publisher = publisher
    this.#c = components
  }

  get isUnused(): boolean {
    return this.sources.size + this.#steps.length === 0 && this.#link === undefined
  }

  /** Throws `ERR_MALFORMED`, possibly after delivering part of the frame. */
  entries(link: Link, body: Uint8Array): void {
    const { entries, batch } = decodeEntries(body)
    const { serial, spans, isLive } = entries
    const header = this.#headerOf(link, entries)
    const { compactFrames, copier, clock, limits, feeds } = this.#c
    // A live entry may have waited out an outage on its link.
    const backlogSince = isLive ? clock.now() - limits.retention : STORED
    this.#link = link
    this.#received = serial
    let [index, offset] = [0, 0]
    let run: Run | undefined
    let block: EntryBlock | undefined
    let stamp: Uint8Array | undefined
    let topic = ''
    let audience: object
    const copy = (bytes: Uint8Array): Uint8Array => copier.copy(bytes, audience)
    const endRun = (): void => {
      if (run === undefined) return
      for (const one of run.blocks) one.detach(copy)
      this.#submit(run, topic, stamp!)
      run = block = undefined
    }
    for (const reader = new BatchReader(batch, compactFrames.admit(link, batch)); reader.next(); ) {
      const { topic: name, stamp: own, head, start, size } = reader
      const span = spans[index]
      const continues = offset > 0 && (isSameStamp(own) || own.length + stamp!.length === 0)
      if (span === undefined || (offset > 0 ? name !== topic : isSameStamp(own))) throw malformed()
      if (!continues) {
        endRun()
        topic = name
        stamp = own
        run = this.#run(link, header, span, offset, topic, backlogSince)
        audience = (span.cursors.length === 1 ? feeds.get(span.cursors[0]![0]) : undefined) ?? span
      }
      if (!block?.fits(head, start + size)) run!.blocks.push((block = new EntryBlock(batch, head)))
      block.add(start, size)
      run!.length++
      if (++offset < span.count) continue
      index++
      offset = 0
    }
    if (index < spans.length) throw malformed()
    endRun()
    this.#push(() => {
      this.#released = serial
      this.#schedule()
    })
    if (this.#released !== serial) this.#expect(header, spans)
    this.#schedule()
  }

  /** Causal order holds entries back. They are a backlog, which a subscription that closes waits for. */
  #expect({ session }: LogHeader, spans: readonly Span[]): void {
    for (const { first, count, cursors } of spans)
      for (const [id] of cursors) this.#c.feeds.get(id)?.expect(this.publisher, session, first + count - 1, count)
  }

  #run(link: Link, header: LogHeader, span: Span, offset: number, topic: string, since: number): Run {
    return new Run((run) => this.#apply(link, header, span, offset, topic, run, since), this.#applyReleased)
  }

  #headerOf(link: Link, { header: own, spans }: Entries): LogHeader {
    const known = own ?? this.#headers.get(link)
    if (known === undefined) throw malformed()
    this.#headers.set(link, known)
    const [mark, span] = [known.history.at(-1), spans.at(-1)]
    if (own !== undefined || mark === undefined || span === undefined) return known
    const sequence = Math.max(mark.sequence, span.first + span.count - 1)
    return { ...known, history: known.history.with(-1, { run: mark.run, sequence }) }
  }

  #submit(run: Run, topic: string, block: Uint8Array): void {
    const { order } = this.#c
    if (block.length === 0 || order === undefined) {
      this.#steps.push(run)
      this.#applyReleased()
      return
    }
    const { kind, stamp } = decodeStamp(block)
    if (deliveryPathOf(kind) !== DeliveryPath.reliable && !isDualPath(kind)) throw malformed()
    run.isReleased = false
    this.#steps.push(run)
    const source = { kind, way: DeliveryPath.reliable, topic, producer: this.publisher, timestamp: undefined }
    const bytes = run.blocks.reduce((sum, one) => sum + one.bytes, 0)
    order.arrivePublication(stamp, source, run, bytes)
  }

  notices(link: Link | undefined, { header, notices }: CursorNotices): void {
    this.#link = link
    this.#push(() => {
      for (const notice of notices) this.#feed(notice.id)?.notice(this.publisher, header, notice, link ?? this)
    })
  }

  /** The publisher is no longer reconnecting. Its entries that causal order holds back are still delivered. */
  gone(): void {
    this.#push(() => {
      for (const source of this.sources) source.feed.gone(source)
    })
  }

  #feed(id: number): LogFeed | undefined {
    const feed = this.#c.feeds.get(id)
    if (feed === undefined) {
      this.#closed.add(id)
      this.#schedule()
    }
    return feed
  }

  #push(apply: () => void): void {
    this.#steps.push({ isReleased: true, apply })
    this.#applyReleased()
  }

  readonly #applyReleased = (): void => {
    if (this.#isApplying) return
    this.#isApplying = true
    const steps = this.#steps
    let count = 0
    try {
      while (count < steps.length && steps[count]!.isReleased) steps[count++]!.apply()
    } finally {
      steps.splice(0, count)
      this.#isApplying = false
    }
  }

  /** `offset` is the run's place in its span. */
  #apply(link: Link, header: LogHeader, span: Span, offset: number, topic: string, run: Run, since: number): void {
    const { publisher } = this
    const { stats } = this.#c
    const first = span.first + offset
    let allowed: (boolean[] | undefined)[] | undefined
    for (const [id, distance] of span.cursors) {
      const feed = this.#feed(id)
      if (feed === undefined || !matches(feed.subscription.pattern, topic)) continue
      const source = feed.follow(publisher, header, offset > 0 ? first - 1 : first - distance, link)
      if (source === undefined) continue
      this.answer(source)
      if (!feed.admits(source, link)) continue
      allowed ??= run.blocks.map((block) => this.#allowed(topic, block))
      let sequence = first
      for (const [i, block] of run.blocks.entries()) {
        feed.entries(source, sequence, span.time, topic, block, since, allowed[i])
        sequence += block.length
      }
      stats.delivered += run.length
    }
  }

  /** Which entries the access rules allow. Undefined if they allow all. */
  #allowed(topic: string, block: EntryBlock): boolean[] | undefined {
    const { admission } = this.#c
    const { length, head } = block
    if (admission.isOpen()) return undefined
    const allowed = Array.from({ length }, (_, i) => admission.mayDeliver(this.publisher, topic, block.at(i), head))
    return allowed.includes(false) ? allowed : undefined
  }

  /** By the end of the event-loop iteration, a fast reader has emptied its queue and need not pause. */
  answer(source: Source): void {
    this.#unanswered.add(source)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#c.clock.endOfIteration(this.#sendAnswers)
  }

  /** Without a link, the publisher asks again. */
  readonly #sendAnswers = (): void => {
    const link = this.#link
    const sources = [...this.#unanswered]
    this.#unanswered.clear()
    this.#isScheduled = false
    const isLocal = this.publisher === this.#c.self
    if (!isLocal && (link === undefined || link.closed)) return
    do {
      const acks: CursorAck[] = []
      const seeks: Seek[] = []
      for (const source of sources.splice(0, MAX_ANSWERS)) {
        const isKnown = source.session !== undefined || source.seek !== undefined
        const answer = isKnown ? source.feed.answerOf(source, link ?? this) : undefined
        if (answer !== undefined && 'start' in answer) seeks.push(answer)
        else if (answer !== undefined) acks.push(answer)
      }
      const frame = { received: this.#received, released: this.#released, acks, seeks, closed: [...this.#closed] }
      this.#closed.clear()
      if (link === undefined) this.#c.answerLocally(frame)
      else send(link, encodeAcks(frame))
    } while (sources.length > 0)
  }

  unlinked(link: Link): void {
    if (this.#link !== link) return
    this.#link = undefined
    // A seek keeps its link only to tell it from the next one.
    for (const { seek } of this.sources) if (seek?.link === link) seek.link = {}
  }
}

/** A closed link makes the publisher repeat its question. */
function send(link: Link, body: Uint8Array): void {
  try {
    link.send(FRAME.acks, body, false)
  } catch (error) {
    link.abort(error as Error)
  }
}

function malformed(): MeshError {
  return new MeshError(
    'ERR_MALFORMED',
    'publish-subscribe: an entries frame lacks its header, or its messages do not fit its spans'
  )
}
