import type { Message } from '../../protocols/envelope/message.ts'
import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { type Draft, localEnvelope } from './message-builder.ts'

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
