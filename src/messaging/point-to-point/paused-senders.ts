import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { flowOf, senderFlowOf } from '../../../protocols/point-to-point/codec.ts'
import { MAX_FLOW_BYTES } from '../../../protocols/point-to-point/constants.ts'
import { senderOf, urgencyOf } from '../../../protocols/point-to-point/messages.ts'

/**
 * The key that pauses more messages like this one. It covers the whole flow if the sending node has redirected the
 * message for another sender.
 */
export function flowToPause({ attributes, extra }: WireMessage): string {
  const flow = flowOf(attributes.routing?.target ?? '', attributes.type, urgencyOf(attributes))
  if (extra?.hops !== undefined) return flow
  const own = senderFlowOf(flow, senderOf(attributes))
  return Buffer.byteLength(own) <= MAX_FLOW_BYTES ? own : flow
}

/** Receiver-side backpressure: the senders and flows that one mailbox has paused. Each is resumed once. */
export class PausedSenders {
  readonly #resumes = new Map<object, Map<string, () => void>>()

  add(sender: object, flow: string, resume: () => void): void {
    const flows = this.#resumes.get(sender)
    if (flows === undefined) this.#resumes.set(sender, new Map([[flow, resume]]))
    else flows.set(flow, resume)
  }

  resume(): void {
    if (this.#resumes.size === 0) return
    const resumes = [...this.#resumes.values()].flatMap((flows) => [...flows.values()])
    this.#resumes.clear()
    for (const resume of resumes) resume()
  }
}
