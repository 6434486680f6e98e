import { copyFrom } from '../../../protocols/envelope/copy.ts'
import { Draft } from '../../messaging/message-builder.ts'
import type { Template } from '../../messaging/templates.ts'
import { contentOf, nameOf } from './idempotent-sends.ts'
import type { SendingComponents, SendOverrides } from './send-policy.ts'
import { TrackedSend, type TrackedSendOwner } from './tracked-send.ts'

export interface TrackedSendFactoryComponents extends Pick<SendingComponents, 'messageBuilder' | 'links' | 'sent'> {
  readonly limits: { readonly durableTtl: number }
}

/** Builds tracked sends from `send()` calls, stored records and dead letters. */
export class TrackedSendFactory {
  readonly #components: TrackedSendFactoryComponents
  readonly #owner: TrackedSendOwner

  constructor(components: TrackedSendFactoryComponents, owner: TrackedSendOwner) {
    this.#components = components
    this.#owner = owner
  }

  compose(template: Template, data: unknown, overrides: SendOverrides | undefined): TrackedSend {
    const { messageBuilder, links } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    messageBuilder.encode(draft, data)
    // Copy raw bytes, because the caller may modify them later.
    if (draft.data === data) draft.data = copyFrom(draft.data, 0)
    return this.#trackedSend(template, draft, links.turn.wall, overrides?.constraints)
  }

  /**
   * `accepted` is in wall-clock ms. A message that was `sent` gets another attempt even if expired: the receiver then
   * either reports a duplicate or rejects it.
   */
  restore(template: Template, draft: Draft, accepted: number, sent = false): TrackedSend {
    const { key } = draft.extra ?? {}
    const { peer, instance } = template
    const constraints =
      key === undefined && peer === undefined && instance === undefined ? undefined : { key, peer, instance }
    return this.#trackedSend(template, draft, accepted, constraints, sent ? template.timeout : 0)
  }

  /** `minLifetime` is the minimum remaining lifetime in ms, regardless of the deadline. */
  #trackedSend(
    template: Template,
    draft: Draft,
    accepted: number,
    constraints: TrackedSend['constraints'],
    minLifetime = 0
  ): TrackedSend {
    const { links, sent, limits } = this.#components
    const declared = draft.extra?.deadline
    const deadline = declared ?? (template.durable ? accepted + limits.durableTtl : Number.POSITIVE_INFINITY)
    const left = deadline - links.turn.wall
    const expires = links.turn.monotonic + Math.max(minLifetime, left)
    const trackedSend = new TrackedSend(this.#owner, sent, template, draft, accepted, expires, constraints)
    trackedSend.overdue = left < minLifetime
    trackedSend.name = nameOf(draft)
    if (trackedSend.name !== undefined) trackedSend.content = contentOf(draft)
    return trackedSend
  }
}
