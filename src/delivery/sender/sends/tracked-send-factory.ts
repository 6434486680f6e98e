import { copyFrom } from '../../../../protocols/envelope/bytes/copy.ts'
import type { Template } from '../../../messaging/options/templates.ts'
import { Draft } from '../../../messaging/outgoing/message-builder.ts'
import { contentDigestsOf, idDigestOf } from '../ids/digest.ts'
import type { SendingComponents, SendOverrides } from './send-policy.ts'
import { TrackedSend } from './tracked-send.ts'

type Components = Pick<SendingComponents, 'messageBuilder' | 'links' | 'limits'>

/** Builds tracked sends from `send()` calls, stored records and dead letters. */
export class TrackedSendFactory {
  readonly #components: Components

  constructor(components: Components) {
    this.#components = components
  }

  compose(template: Template, data: unknown, overrides: SendOverrides | undefined): TrackedSend {
    const { messageBuilder, links } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, overrides)
    messageBuilder.encode(draft, data)
    // Copy raw bytes, because the caller may modify them later.
    if (draft.data === data) draft.data = copyFrom(draft.data, 0)
    return this.#create(template, draft, links.iteration.wall, overrides?.constraints)
  }

  /**
   * `submittedAt` is in wall-clock ms. A message that was `sent` gets another attempt even if expired: the receiver then
   * either reports a duplicate or rejects it.
   */
  restore(template: Template, draft: Draft, submittedAt: number, sent = false): TrackedSend {
    const { key } = draft.extra ?? {}
    const { peer, instance } = template
    const constraints =
      key === undefined && peer === undefined && instance === undefined ? undefined : { key, peer, instance }
    return this.#create(template, draft, submittedAt, constraints, sent ? template.timeout : 0)
  }

  /** `minLifetime` is the minimum remaining lifetime in ms, regardless of the deadline. */
  #create(
    template: Template,
    draft: Draft,
    submittedAt: number,
    constraints: TrackedSend['constraints'],
    minLifetime = 0
  ): TrackedSend {
    const { links, limits } = this.#components
    const declared = draft.extra?.deadline
    const deadline = declared ?? (template.durable ? submittedAt + limits.durableTtl : Number.POSITIVE_INFINITY)
    const left = deadline - links.iteration.wall
    const expires = links.iteration.monotonic + Math.max(minLifetime, left)
    const send = new TrackedSend(template, draft, submittedAt, expires, constraints)
    send.overdue = left < minLifetime
    const id = idDigestOf(draft)
    if (id !== undefined) send.identity = { id, content: contentDigestsOf(draft) }
    return send
  }
}
