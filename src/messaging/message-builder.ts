import type { OutgoingStamp } from '../../protocols/causality/messages.ts'
import type { AttributeSet } from '../../protocols/envelope/attributes.ts'
import { cloneData } from '../../protocols/envelope/clone.ts'
import { encodeData } from '../../protocols/envelope/data.ts'
import { formatId, type IdSource } from '../../protocols/envelope/id.ts'
import { isoTime, msOf } from '../../protocols/envelope/iso-time.ts'
import { isBytes } from '../../protocols/envelope/kinds.ts'
import type { TraceContext } from '../../protocols/envelope/message.ts'
import { nextSpan } from '../../protocols/envelope/message-trace.ts'
import { DataCode, type Extra, type Outgoing } from '../../protocols/envelope/outgoing.ts'
import { compressionOf, isCompressed, readData } from '../../protocols/envelope/read-data.ts'
import { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Hello } from '../../protocols/framing/messages.ts'
import type { Choice } from '../base/core/choice.ts'
import type { StreamLink } from '../links/link.ts'
import { MIN_COMPRESS_BYTES } from '../selection/core/compression.ts'
import { SendContext } from '../telemetry/types.ts'
import type { Compressor } from './compressor.ts'
import type { DataFormats, LinkFormat, Writing } from './data-formats.ts'

/** What a sender says of one message beside its attribute set. */
export interface MessageOverrides {
  /** The caller's own id. */
  id: string | undefined
  /** When what it tells of happened, where that is not now. */
  time?: string | undefined
  /** The trace of whatever this message follows from. */
  parent: TraceContext | undefined
  extra: Extra | undefined
}

/** Wall-clock ms. */
export interface WallTime {
  readonly wall: number
}

const EMPTY = new Uint8Array(0)

/** An outgoing message that is kept: until it is acknowledged, or until its reply has come. */
export class Draft implements Outgoing {
  attributes: AttributeSet
  id: string | undefined
  ms = 0
  counter = 0
  time: string | undefined
  trace: TraceContext | undefined
  extra: Extra | undefined
  stamp: OutgoingStamp | undefined
  code: number = DataCode.none
  data: Uint8Array = EMPTY
  /** Bytes of the data before it was compressed. */
  size = 0

  constructor(attributes: AttributeSet) {
    this.attributes = attributes
  }

  /** A draft of what was composed before, as it was kept. */
  static of(message: Outgoing): Draft {
    return Object.assign(new Draft(message.attributes), { size: message.data.length }, message)
  }

  /** The id as text, whoever made it. */
  get idText(): string {
    return this.id ?? formatId(this.ms, this.counter, this.attributes.lineage!)
  }
}

/** A message to many, encoded once: its data stays as it was when it was published. */
export class PublishedMessage extends WireMessage {
  readonly draft: Draft

  constructor(draft: Draft) {
    const time = draft.time === undefined ? draft.ms : msOf(draft.time)
    const extra = draft.trace === undefined ? draft.extra : { ...draft.extra, ...draft.trace }
    super(draft.attributes, draft.id, draft.ms, draft.counter, time, extra, draft.data, -1, 0, draft.code)
    this.draft = draft
  }
}

/** Fills in what a message has of its own (id, time, trace) and writes its data in the format of its way. */
export class MessageBuilder {
  readonly #ids: IdSource
  readonly #time: WallTime
  readonly #formats: DataFormats
  readonly #compressor: Compressor
  readonly #messageBytes: number
  readonly #scratch = new Draft({ source: '-', type: '-' })

  /** `messageBytes`: data that takes more as written is refused. Default: no bound. */
  constructor(
    ids: IdSource,
    time: WallTime,
    formats: DataFormats,
    compressor: Compressor,
    messageBytes = Number.POSITIVE_INFINITY
  ) {
    this.#formats = formats
    this.#compressor = compressor
    this.#messageBytes = messageBytes
    this.#ids = ids
    this.#time = time
  }

  /** Names the ids that this node makes. */
  get lineage(): string {
    return this.#ids.lineage
  }

  /** A message that is written at once: the same object at each call. */
  compose(attributes: AttributeSet, data: unknown, link: StreamLink, overrides?: MessageOverrides): Outgoing {
    const draft = this.#scratch
    this.stamp(draft, attributes, overrides)
    const writing = this.#formats.for(link.reader)
    this.encode(draft, data, formatOf(writing, attributes))
    if (draft.data.length >= MIN_COMPRESS_BYTES) this.#compressor.compress(draft, link.peer, writing)
    return draft
  }

  /** Gives a draft its id and trace. */
  stamp(draft: Draft, attributes: AttributeSet, overrides?: MessageOverrides): void {
    const now = this.#time.wall
    this.#ids.next(now)
    draft.attributes = attributes
    draft.ms = this.#ids.ms
    draft.counter = this.#ids.counter
    if (overrides === undefined) {
      draft.id = draft.time = draft.trace = draft.extra = undefined
      return
    }
    const { id, parent, time } = overrides
    draft.id = id
    draft.time = time ?? (id === undefined ? undefined : isoTime(now))
    draft.trace =
      parent === undefined || parent instanceof SendContext
        ? parent
        : nextSpan(parent, formatId(draft.ms, draft.counter, this.#ids.lineage), true)
    draft.extra = overrides.extra
  }

  /** `format`: that of most peers where it is left out; `fit` changes it where its reader is another. */
  encode(draft: Draft, data: unknown, format: LinkFormat = formatOf(this.#formats.usual, draft.attributes)): void {
    if (data === undefined) {
      draft.code = DataCode.none
      draft.data = EMPTY
    } else if (typeof data === 'object' && data !== null && isBytes(data)) {
      draft.code = DataCode.bytes
      draft.data = data
    } else {
      draft.code = DataCode[format]
      draft.data = encodeData(data, format)
    }
    draft.size = draft.data.length
    this.#bound(draft.size)
  }

  #bound(bytes: number): void {
    if (bytes > this.#messageBytes) {
      throw new MeshError('ERR_MESSAGE_TOO_LARGE', `a message of ${bytes} bytes; send larger data as a stream`)
    }
  }

  /** The same for readers of any kind, who are not known. */
  encodeForAll(draft: Draft, data: unknown): void {
    const writing = this.#formats.published
    this.encode(draft, data, formatOf(writing, draft.attributes))
    if (draft.data.length >= MIN_COMPRESS_BYTES) this.#compressor.compress(draft, undefined, writing)
  }

  /** Bytes that the data takes. */
  sizeOf(data: unknown): number {
    this.encode(this.#scratch, data)
    return this.#scratch.data.length
  }

  /** Rewrites data, compressed or not, that was written in another format. */
  translate(draft: Draft, format: LinkFormat = formatOf(this.#formats.usual, draft.attributes)): void {
    const { code } = draft
    if (code === DataCode.none || code === DataCode.bytes || code === DataCode[format]) return
    this.encode(draft, readData(draft.data, code), format)
  }

  /** How data of that size would be written for the peer, which said `hello`. */
  explain(
    attributes: Partial<AttributeSet>,
    size: number,
    peer: string,
    hello: Hello | undefined
  ): { format: Choice<string>; compression: Choice<string> } {
    const { compressions } = this.#formats.for(hello)
    return {
      format: this.#formats.explain(attributes, hello),
      compression: this.#compressor.explain(size, attributes, peer, compressions)
    }
  }

  /** The same of what is published. */
  explainForAll(
    attributes: Partial<AttributeSet>,
    size: number
  ): { format: Choice<string>; compression: Choice<string> } {
    return {
      format: this.#formats.explain(attributes, undefined),
      compression: this.#compressor.explain(size, attributes, undefined, this.#formats.published.compressions)
    }
  }

  /** Data that was written before its way was known, as the peer at the link's other end reads it, and as short as is worth it. */
  fit(draft: Draft, link: StreamLink): void {
    const writing = this.#formats.for(link.reader)
    const format = formatOf(writing, draft.attributes)
    if (draft.code !== DataCode[format] && !isReadable(draft.code, format, writing)) this.translate(draft, format)
    if (draft.data.length >= MIN_COMPRESS_BYTES) this.#compressor.compress(draft, link.peer, writing)
  }

  /**
   * The message as an agent on this node receives it: its data is a copy that nobody else holds. Only bytes are measured
   * against `messageBytes`: nothing else is written, and a count in the copying walk would cost every local message.
   */
  local(draft: Draft, data: unknown): WireMessage {
    if (data instanceof Uint8Array) this.#bound(data.length)
    const message = this.#envelope(draft)
    message.carry(cloneData(data))
    return message
  }

  /** One value, as a receiver on this node gets it. */
  copy(value: unknown): unknown {
    return cloneData(value)
  }

  /** The same from data that was encoded, decoded anew at each call. */
  copied(draft: Draft): WireMessage {
    const message = this.#envelope(draft)
    message.carry(readData(new Uint8Array(draft.data), draft.code))
    return message
  }

  #envelope(draft: Draft): WireMessage {
    const { trace } = draft
    const time = draft.time === undefined ? draft.ms : msOf(draft.time)
    const extra = trace === undefined ? draft.extra : { ...draft.extra, ...trace }
    return new WireMessage(draft.attributes, draft.id, draft.ms, draft.counter, time, extra, EMPTY, -1, 0, 0)
  }
}

function formatOf({ plain, evolving }: Writing, { dataschema }: AttributeSet): LinkFormat {
  return dataschema === undefined ? plain : evolving
}

/** Whether data that was compressed for one peer does for another. */
function isReadable(code: number, format: LinkFormat, { compressions }: Writing): boolean {
  if (!isCompressed(code) || !compressions.includes(compressionOf(code))) return false
  const inside = code & 0x0f
  return inside === DataCode.bytes || inside === DataCode[format]
}
