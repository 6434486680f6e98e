/** Builds, encodes and decodes published messages. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Head } from '../../../protocols/envelope/header/head.ts'
import {
  encodeSplit,
  encodeStandalone,
  isWithin,
  StandaloneDecoder
} from '../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message, TraceContext } from '../../../protocols/envelope/message/message.ts'
import { characteristicsOf } from '../../../protocols/envelope/message/taxonomy.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { WorkingSetCache } from '../../base/core/collections/working-set-cache.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { validateTopic } from '../../base/core/topic.ts'
import type { Limits } from '../../base/limits.ts'
import type { Clock } from '../../base/ports.ts'
import { copyOptions, NO_OPTIONS, sameOptions } from '../../messaging/options/options-cache.ts'
import { type GroupFor, orderingOf } from '../../messaging/options/ordering.ts'
import { checkAttributes, qosOf } from '../../messaging/options/templates.ts'
import {
  Draft,
  localEnvelope,
  type MessageBuilder,
  type MessageOverrides
} from '../../messaging/outgoing/message-builder.ts'
import { sourceOf } from '../../messaging/source.ts'
import type { MessageOptions, SendOptions } from '../../messaging/types.ts'
import type { MessageCodec } from './types.ts'

/** The default message type of a publication. */
export const PUBLISHED_TYPE = 'phoenix.agent.event.publish'
/** The message type of the dead letter for a gap. */
export const GAP_TYPE = 'phoenix.subscription.gap'

/** An agent that cycles through more topics than this builds an attribute set for every message. */
const MAX_CACHED_SETS = 4096

/** Creates the codec for messages in pubsub batches. */
export function publicationCodec(limits: Pick<Limits, 'messageBytes' | 'decodedBytes'>, self: string): MessageCodec {
  const decoder = new StandaloneDecoder(limits.messageBytes)
  // Consecutive messages usually share their publisher and attributes, so the last check is cached.
  let checked: { publisher: string; attributes: AttributeSet } | undefined
  const isOf = (publisher: string, attributes: AttributeSet): boolean => {
    if (checked?.attributes === attributes && checked.publisher === publisher) return true
    if (!attributes.source.startsWith(sourceOf(publisher, ''))) return false
    checked = { publisher, attributes }
    return true
  }
  const header = (bytes: Uint8Array, publisher: string, head?: Head): WireMessage => {
    const message = decoder.decode(bytes, head)
    if (isOf(publisher, message.attributes)) return message
    throw new MeshError(
      'ERR_UNTRUSTED',
      `Peer ${publisher} published a message with another node's source, ${message.source}.`
    )
  }
  return {
    encode: (message, scratch) => encodeSplit((message as PublishedMessage).draft, scratch),
    header,
    refusal: (bytes, publisher, head) => {
      const refusal = publisher === self ? undefined : decoder.refusal(bytes, limits, head)
      // `decode` rejects another node's source before it reads the data.
      return refusal && isOf(publisher, decoder.decode(bytes, head).attributes) ? refusal : undefined
    },
    isWithinLimit: (length, { flags }) => isWithin(length, flags, limits),
    decode: (bytes, publisher, head, owned) => {
      const message = header(bytes, publisher, head)
      // A protected message needs its original bytes for verification.
      if (message.declaredSecurity !== undefined) return message
      if (owned) message.decodeOwned()
      else if (owned === false) message.decodeShared()
      else void message.data
      // Queued messages stay in their compressed form.
      return message.compressed ? message.detach() : message
    }
  }
}

/**
 * Adds the total-order sequence number to a publication. Malformed bytes are copied unchanged and counted when decoded.
 */
export function numberPublication(bytes: Uint8Array, sequence: number): Uint8Array {
  try {
    const draft = Draft.of(ORDERED.decode(bytes).outgoing())
    draft.extra = { ...draft.extra, sequence }
    return encodeStandalone(draft)
  } catch {
    return bytes.slice()
  }
}

/** Builds the message that stands for a gap in a dead letter. Its topic is the pattern, and its data the error's details. */
export function encodeGap(
  builder: MessageBuilder,
  source: string,
  pattern: string,
  { details }: MeshError
): Uint8Array {
  const routing = { pattern: 'publish-subscribe', topic: pattern, priority: 'normal' } as const
  const guarantee = { mode: 'at-most-once', ordering: 'none' } as const
  const draft = new Draft({ source, type: GAP_TYPE, subject: pattern, guarantee, routing, lineage: builder.lineage })
  builder.stamp(draft, draft.attributes)
  // Absent fields are left out.
  builder.encode(draft, JSON.parse(JSON.stringify(details ?? {})))
  return encodeStandalone(draft)
}

const ORDERED = new StandaloneDecoder()

interface CachedAttributes {
  readonly topic: string
  readonly source: string
  readonly options: MessageOptions
  readonly set: AttributeSet
}

/** Message factory for `publish()`, with a cache of attribute sets. */
export class PublicationFactory {
  readonly #messageBuilder: MessageBuilder
  readonly #groupFor: GroupFor
  readonly #sets = new WorkingSetCache<AttributeSet>(MAX_CACHED_SETS)
  /** The last options used for each topic. Comparing them is cheaper than building a cache key. */
  readonly #last = new WorkingSetCache<CachedAttributes>(MAX_CACHED_SETS)
  /** The entry of `#last` for the latest topic. */
  #latest: CachedAttributes | undefined

  constructor(messageBuilder: MessageBuilder, groupFor: GroupFor) {
    this.#messageBuilder = messageBuilder
    this.#groupFor = groupFor
  }

  message(
    source: string,
    topic: string,
    data: unknown,
    options: MessageOptions & Pick<SendOptions, 'key' | 'delivery' | 'durable'>,
    parent: TraceContext | undefined,
    clock: Pick<Clock, 'now'>
  ): PublishedMessage {
    const last = this.#latest?.topic === topic ? this.#latest : (this.#latest = this.#last.get(topic))
    const isSame = last?.source === source && (last.options === options || sameOptions(last.options, options))
    const draft = new Draft(isSame ? last.set : this.#attributes(source, topic, options))
    const isBare = options === NO_OPTIONS && parent === undefined
    this.#messageBuilder.stamp(draft, draft.attributes, isBare ? undefined : overridesOf(draft, options, parent, clock))
    this.#messageBuilder.encodeForAll(draft, data)
    return new PublishedMessage(draft)
  }

  #attributes(
    source: string,
    topic: string,
    options: MessageOptions & Pick<SendOptions, 'delivery' | 'durable'>
  ): AttributeSet {
    const { type = PUBLISHED_TYPE, subject = topic, datacontenttype, dataschema, delegation } = options
    const { delivery: mode = 'at-most-once' } = options
    const isReplicated = options.durable === 'replicated'
    const implied = characteristicsOf(type)
    const { ordering, group } = orderingOf(options, implied, this.#groupFor)
    const priority = options.priority ?? implied.priority
    const qos = qosOf(options, implied)
    const key = `${source}\n${topic}\n${type}\n${subject}\n${priority}\n${qos.consistency}\n${qos.latency}\n${ordering}\n${group}\n${mode}\n${datacontenttype}\n${dataschema}\n${delegation}\n${isReplicated}`
    let set = this.#sets.get(key)
    if (set === undefined) {
      set = {
        source,
        type,
        subject,
        datacontenttype,
        dataschema,
        guarantee: { mode, ordering, ...(group !== undefined && { group }), ...(isReplicated && { replicated: true }) },
        routing: { pattern: 'publish-subscribe', topic, priority },
        qos,
        security: delegation === undefined ? undefined : { delegation },
        lineage: this.#messageBuilder.lineage
      }
      validateTopic(topic)
      checkAttributes(set)
      this.#sets.set(key, set)
    }
    this.#latest = { topic, source, options: options === NO_OPTIONS ? options : copyOptions(options), set }
    this.#last.set(topic, this.#latest)
    return set
  }
}

function overridesOf(
  { attributes }: Draft,
  { id, ttl, key, time, extensions }: MessageOptions & Pick<SendOptions, 'key'>,
  parent: TraceContext | undefined,
  clock: Pick<Clock, 'now'>
): MessageOverrides {
  if (key !== undefined && attributes.guarantee?.ordering !== 'total' && !attributes.guarantee?.replicated) {
    throw invalidOption('key', "omitted unless ordering is 'total' or durable is 'replicated'")
  }
  const deadline = ttl === undefined ? undefined : clock.now() + ttl
  const plain = deadline === undefined && key === undefined && extensions === undefined
  return { id, time, parent, extra: plain ? undefined : { deadline, key, extensions } }
}

/**
 * A draft seen as a message. The publish path reads only the id and the shared attributes, so the other fields are
 * derived on demand.
 */
export class PublishedMessage implements Message {
  readonly draft: Draft

  constructor(draft: Draft) {
    this.draft = draft
  }

  get #whole(): WireMessage {
    return localEnvelope(this.draft, this.draft.data, this.draft.code)
  }

  get specversion(): '1.0' {
    return '1.0'
  }
  get id(): string {
    return this.draft.idText
  }
  get source(): string {
    return this.draft.attributes.source
  }
  get type(): string {
    return this.draft.attributes.type
  }
  get guarantee(): Message['guarantee'] {
    return this.draft.attributes.guarantee
  }
  get routing(): Message['routing'] {
    return this.draft.extra?.key === undefined ? this.draft.attributes.routing : this.#whole.routing
  }
  get time(): string {
    return this.#whole.time
  }
  get qos(): Message['qos'] {
    return this.#whole.qos
  }
  get data(): unknown {
    return this.#whole.data
  }
}
