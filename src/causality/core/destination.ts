/** Sender-side causal state for each destination, which is a host, a topic or a recipient list. */

import type { DestinationKind } from '../../../protocols/causality/constants.ts'
import type { Dependency, HeldDependency } from '../../../protocols/causality/messages.ts'
import { IntrusiveSet } from '../../base/core/collections/intrusive-set.ts'
import { Omissions } from './omissions.ts'

/**
 * A dependency in the causal history. `historyIndex` ≥ 0 while it is in the history, and `slot` ≥ 0 once a
 * message has carried it.
 */
export class Entry implements HeldDependency {
  readonly target: Destination
  readonly producer: string
  readonly epoch: number
  number = 0
  slot = -1
  historyIndex = -1
  changed = -1
  /** When the entry was added and when its number last changed, in monotonic ms. */
  addedAt = 0
  updatedAt = 0
  /** For inherited entries: the last number asked about, the highest confirmed, and the time of the last request. */
  asked = 0
  answered = 0
  askedAt = Number.NEGATIVE_INFINITY
  /** For our own publications: the recipients of the last one over links and over reliable streams. */
  linked: readonly Destination[] = []
  reliable: readonly Destination[] = []

  constructor(target: Destination, producer: string, epoch: number) {
    this.target = target
    this.producer = producer
    this.epoch = epoch
  }

  get kind(): DestinationKind {
    return this.target.kind
  }

  get destination(): string {
    return this.target.name
  }
}

/** The position of a message that is retried until it settles. Retries to the same host keep the sequence number. */
export class Mark {
  readonly target: Destination
  readonly number: number
  readonly previous: number
  /** The receiver's dependencies at the first attempt, plus the publications in the history at that time. */
  readonly dependencies: readonly Dependency[]
  setIndex = -1

  constructor(target: Destination, number: number, previous: number, dependencies: readonly Dependency[]) {
    this.target = target
    this.number = number
    this.previous = previous
    this.dependencies = dependencies
  }
}

/** A dependency that one of our messages, `carrier`, has replaced in the history. */
export interface Covered {
  readonly carrier: number
  readonly dependency: Dependency
}

/** Maximum replaced dependencies kept for gap fills. See `cover`. */
const MAX_COVERED = 64

/** Appends a copy of the dependency, and evicts the oldest one at the limit. */
export function addCovered(covered: Covered[], carrier: number, dependency: Dependency): void {
  const { kind, destination, producer, epoch, number } = dependency
  if (covered.length >= MAX_COVERED) covered.shift()
  covered.push({ carrier, dependency: { kind, destination, producer, epoch, number } })
}

/** A destination of our own messages or of inherited dependencies. */
export class Destination {
  readonly kind: DestinationKind
  readonly name: string
  /** The history entry that represents all our messages to it. */
  readonly own: Entry
  /**
   * No message up to this sequence number will be sent to this incarnation over a link. It is our last number when
   * this object was created, and later the one before our first such message.
   */
  first = 0
  /** For a host: the sequence number of our last message to it. */
  last = 0
  /** The value of `last` when a link to it last closed. Messages up to here may be lost unless they are retried. */
  severed = 0
  /** It has delivered all our messages up to this number. */
  confirmed = 0
  /** The sequence number and time of the last confirmation request. */
  asked = 0
  askedAt = Number.NEGATIVE_INFINITY
  /** The number of inherited history entries for this destination. */
  inherited = 0
  /** The inherited entry that was looked up last. A burst of publications names the same one in every stamp. */
  lastLookup: Entry | undefined
  /** Monotonic ms until which this host is known not to implement causal order, so that it needs no confirmation. */
  unorderedUntil = Number.NEGATIVE_INFINITY
  /**
   * Until this monotonic time, our messages to it stay out of the history, because it blocked sending by not
   * confirming.
   */
  excludedUntil = Number.NEGATIVE_INFINITY
  /** The host has departed. If it returns, it gets a new object. */
  ended = false
  /** Messages that may still be retried. */
  readonly unsettled = new IntrusiveSet<Mark>()
  readonly omissions = new Omissions()
  /** The last sequence number in a broadcast packet that this host was sent only in part. */
  redacted = 0
  /** The highest number that we have filled for this host and the time of that fill, by delivery path. */
  filled: ({ number: number; at: number } | undefined)[] = []
  #covered: Covered[] = []

  constructor(kind: DestinationKind, name: string, self: string, epoch: number) {
    this.kind = kind
    this.name = name
    this.own = new Entry(this, self, epoch)
  }

  get covered(): readonly Covered[] {
    return this.#covered
  }

  /** Records a message to this host over a link. `lastPublished` is our preceding publication over any links. */
  sent(number: number, lastPublished: number): void {
    if (lastPublished > this.last) this.omissions.add(this.last, lastPublished)
    if (this.last === 0) this.first = number - 1
    this.last = number
  }

  /**
   * Records that our message `carrier` has replaced a dependency. If the message is lost, its gap fill must repeat the
   * dependency. Only the latest 64 unconfirmed ones are kept.
   */
  cover(carrier: number, dependency: Dependency): void {
    if (this.#covered.length > 0) this.#covered = this.#covered.filter((item) => item.carrier > this.confirmed)
    addCovered(this.#covered, carrier, dependency)
  }

  /** The dependencies replaced by our messages in (`above`, `number`]. */
  replacedDependencies(above: number, number: number): readonly Dependency[] {
    if (this.#covered.length === 0) return NOTHING
    const replaced = this.#covered.filter(({ carrier }) => carrier > above && carrier <= number)
    return replaced.map(({ dependency }) => dependency)
  }
}

const NOTHING: readonly Dependency[] = []
