import type { Message } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { SettledReceipt } from '../../messaging/outgoing/receipt.ts'
import type { Target } from '../../messaging/types.ts'
import type { Node } from '../node.ts'
import type { Services } from '../services.ts'
import { explain } from './explain.ts'
import { explainPublication } from './publication.ts'
import { explainPublished, explainSent } from './sent.ts'
import type { ExplainComponents, Explanation } from './types.ts'

/** Implements `node.explain()`, for both dry runs and recently sent messages. */
export function explainer(services: Services): Node['explain'] {
  const { messageBuilder, sent, consensus } = services
  const hasControlPlane = (): boolean => consensus.controlPlane.id !== undefined
  const components: ExplainComponents = { ...services, groupFor: consensus.groupFor, hasControlPlane }
  return (message: Partial<Message>, to?: Target | { topic: string }): Explanation => {
    const { id, data } = message
    if (to !== undefined || id === undefined) {
      const size = messageBuilder.sizeOf(data)
      if (isTopic(to)) return explainPublication(components, { ...message, data }, to.topic, size)
      return explain(components, { ...message, data }, to!, size)
    }
    const found = message instanceof SettledReceipt ? message : sent.find(id)
    if (found instanceof SettledReceipt) return explainSent(components, found)
    if (found !== undefined) return explainPublished(components, found)
    throw new MeshError('ERR_NO_SUCH_MESSAGE', `Message ${id} is not among this node's recently sent messages.`, {
      details: { id }
    })
  }
}

/** An object with other keys is treated as a target, and fails its validation. */
function isTopic(to: Target | { topic: string } | undefined): to is { topic: string } {
  return typeof to === 'object' && to !== null && 'topic' in to && Object.keys(to).length === 1
}
