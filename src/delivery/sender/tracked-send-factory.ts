import { copyFrom } from '../../../protocols/envelope/copy.ts'
import { Draft } from '../../messaging/message-builder.ts'
import type { Template } from '../../messaging/templates.ts'
import { contentOf, nameOf } from './idempotent-sends.ts'
import type { SendingComponents, SendOverrides } from './send-policy.ts'
import { TrackedSend, type TrackedSendOwner } from './tracked-send.ts'

export interface TrackedSendFactoryComponents extends Pick<SendingComponents, 'messageBuilder' | 'links' | 'sent'> {
  readonly limits: { readonly durableTtl: number }
}

/** Makes consignments: of what an agent sends, and of what a former life or a letter has left. */
export class TrackedSendFactory {
  readonly #components: TrackedSendFactoryComponents
  readonly #consignor: TrackedSendOwner

  constructor(components: TrackedSendFactoryComponents, consignor: TrackedSendOwner) {
    this.#components = components
    this.#consignor = consignor
  }

  compose(template: Template, data: unknown, overrides: SendOverrides | undefined): TrackedSend {
    const { messageBuilder, links } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    messageBuilder.encode(draft, data)
    // What the caller changes later is not sent.
    if (draft.data === data) draft.data = copyFrom(draft.data, 0)
    return this.#trackedSend(template, draft, links.turn.wall, overrides?.constraints)
  }

  /**
   * One of a former life, or a letter that is sent again: `draft` in full, `accepted` in wall-clock ms. One that was `sent` may
   * have been handled, which its receiver knows: it is asked although the time is up, and refuses what it has not handled.
   */
  restore(template: Template, draft: Draft, accepted: number, sent = false): TrackedSend {
    const { key } = draft.extra ?? {}
    const { peer, instance } = template
    const constraints =
      key === undefined && peer === undefined && instance === undefined ? undefined : { key, peer, instance }
    return this.#trackedSend(template, draft, accepted, constraints, sent ? template.timeout : 0)
  }

  /** `least`: ms that are left for it, whatever its deadline says. */
  #trackedSend(
    template: Template,
    draft: Draft,
    accepted: number,
    constraints: TrackedSend['constraints'],
    least = 0
  ): TrackedSend {
    const { links, sent, limits } = this.#components
    const said = draft.extra?.deadline
    const deadline = said ?? (template.durable ? accepted + limits.durableTtl : Number.POSITIVE_INFINITY)
    const left = deadline - links.turn.wall
    const expires = links.turn.monotonic + Math.max(least, left)
    const trackedSend = new TrackedSend(this.#consignor, sent, template, draft, accepted, expires, constraints)
    trackedSend.overdue = left < least
    trackedSend.name = nameOf(draft)
    if (trackedSend.name !== undefined) trackedSend.content = contentOf(draft)
    return trackedSend
  }
}
