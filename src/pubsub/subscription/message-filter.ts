import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { MessageCodec, PubSubEvent, SubscribeOptions } from '../common/types.ts'

export interface MessageFilterComponents {
  codec: MessageCodec
  coalescer: Coalescer
  clock: Clock
  emit(event: PubSubEvent): void
}

let serial = 0

/** Decodes, validates and filters publications for one subscription. */
export class MessageFilter {
  readonly counts = { filtered: 0, filterErrors: 0, malformed: 0, expired: 0 }
  readonly #id = ++serial
  #failure: 'too-large' | 'malformed' | undefined
  readonly #filter: SubscribeOptions['filter']
  readonly #names: { owner: string; pattern: string }
  readonly #components: MessageFilterComponents

  constructor(
    filter: SubscribeOptions['filter'],
    names: { owner: string; pattern: string },
    components: MessageFilterComponents
  ) {
    this.#filter = filter
    this.#names = names
    this.#components = components
  }

  /**
   * Reports a publication whose data is too large to decode. It is called on arrival, so that the limit never applies
   * to what was spilled, and not for what a consensus group has committed.
   */
  refuses({ publisher: peer, topic, bytes, head }: QueuedPublication): boolean {
    const { codec, coalescer, emit } = this.#components
    const error = codec.refusal(bytes, peer, head)
    if (error === undefined) return false
    this.counts.malformed++
    this.#failure = 'too-large'
    const message = `A publication to "${topic}" was not delivered. ${error.message}`
    coalescer.note(`too large ${this.#id} ${peer}`, 0, (count) =>
      emit({ kind: 'dropped', agent: this.#names.owner, peer, code: error.code, message, count })
    )
    return true
  }

  /**
   * Returns false if the filter rejects the message, the decoded message if it accepts it, and undefined without a
   * filter.
   */
  admit(publication: QueuedPublication): Message | undefined | false {
    if (this.#filter === undefined) return undefined
    const message = this.decode(publication)
    return message !== undefined && this.#wanted(message, this.#filter) && message
  }

  #wanted(message: Message, filter: (message: Message) => boolean): boolean {
    try {
      if (filter(message)) return true
      this.counts.filtered++
    } catch (error) {
      this.counts.filterErrors++
      const { coalescer, emit } = this.#components
      coalescer.note(`filter ${this.#id}`, 0, (errors) => emit({ kind: 'filter-error', ...this.#names, errors, error }))
    }
    return false
  }

  /** Returns the message to deliver, or undefined if it is malformed or expired. */
  read(publication: QueuedPublication, known?: Message): Message | undefined {
    const message = known ?? this.decode(publication)
    const deadline = message?.qos?.deadline
    const { clock, coalescer, emit } = this.#components
    if (deadline === undefined || clock.now() <= deadline) return message
    this.counts.expired++
    coalescer.note(`expired ${this.#id}`, 0, (messages) => emit({ kind: 'expired', ...this.#names, messages }))
    return undefined
  }

  /** Returns why the latest publication was unreadable, once. A forgery is not a publication, so it has no reason. */
  takeFailure(): 'too-large' | 'malformed' | undefined {
    const failure = this.#failure
    this.#failure = undefined
    return failure
  }

  decode({ publisher, topic, bytes, head, owned }: QueuedPublication): Message | undefined {
    let isForged = false
    try {
      const message = this.#components.codec.decode(bytes, publisher, head, owned)
      // The envelope must name the topic that was authorized.
      if (message.routing?.topic === topic) return message
    } catch (error) {
      // Also counted as malformed below.
      isForged = error instanceof MeshError && error.code === 'ERR_UNTRUSTED'
    }
    if (isForged) this.#forged(publisher)
    else this.#failure = 'malformed'
    this.counts.malformed++
    return undefined
  }

  #forged(peer: string): void {
    const { coalescer, emit } = this.#components
    coalescer.note(`forged ${peer}`, 0, (count) => emit({ kind: 'refused', peer, reason: 'forged', count }))
  }
}
