/** Sender-side backpressure: tracks the flows that receivers have paused, and the sends that wait for them. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import { flowOf, senderFlowOf } from '../../../protocols/point-to-point/codec.ts'
import { senderOf } from '../../../protocols/point-to-point/messages.ts'
import { attemptAll } from '../../base/attempt-all.ts'

/** Maximum paused flows per peer. Further pauses are ignored, leaving link credit to slow the senders. */
const MAX_PAUSED = 16_384

/** The link or local mailbox that requested a pause. */
type Holder = object

/**
 * A pause applies to a whole flow or to one of its senders. Methods that take a message's `attributes` consider both.
 *
 * Invariant: a flow is paused at a peer until all its holders have resumed it or closed.
 */
export class PausedFlows {
  /** Holders by peer and flow. */
  readonly #paused = new Map<string, Map<string, Set<Holder>>>()
  /** Waiting sends by flow and sender, oldest first. */
  readonly #waiting = new Map<string, (() => void)[]>()

  /** Peers with paused flows. */
  get size(): number {
    return this.#paused.size
  }

  pause(peer: string, flow: string, holder: Holder): void {
    let flows = this.#paused.get(peer)
    if (flows === undefined) this.#paused.set(peer, (flows = new Map()))
    const known = flows.get(flow)
    if (known !== undefined) known.add(holder)
    else if (flows.size < MAX_PAUSED) flows.set(flow, new Set([holder]))
  }

  resume(peer: string, flow: string, holder: Holder): void {
    if (this.#release(peer, flow, holder)) this.#wake(flow)
  }

  /** Returns true if this was the flow's last holder. */
  #release(peer: string, flow: string, holder: Holder): boolean {
    const flows = this.#paused.get(peer)
    const holders = flows?.get(flow)
    if (flows === undefined || !holders?.delete(holder) || holders.size > 0) return false
    flows.delete(flow)
    if (flows.size === 0) this.#paused.delete(peer)
    return true
  }

  /** Wakes the agent's waiting sends, because its instances have changed. */
  changed(agent: string): void {
    for (const flow of [...this.#waiting.keys()]) if (flow.startsWith(flowOf(agent, ''))) this.#wake(flow)
  }

  /**
   * Runs synchronously, so that new sends cannot overtake waiting ones. The sender with the fewest goes first, because a
   * backlog may use up the room again.
   */
  #wake(flow: string): void {
    const prefix = senderFlowOf(flow, '')
    const lines = [...this.#waiting].filter(([key]) => key === flow || key.startsWith(prefix))
    for (const [key] of lines) this.#waiting.delete(key)
    const waiting = lines.map(([, line]) => line).sort((a, b) => a.length - b.length)
    attemptAll(waiting.flat(), (resume) => resume())
  }

  /** Releases the pauses of a closed link. */
  forget(peer: string, holder: Holder): void {
    const flows = [...(this.#paused.get(peer)?.keys() ?? [])].filter((flow) => this.#release(peer, flow, holder))
    // Let the link's in-flight messages fail first.
    for (const flow of flows) queueMicrotask(() => this.#wake(flow))
  }

  forgetAll(): void {
    this.#paused.clear()
    for (const flow of [...this.#waiting.keys()]) this.#wake(flow)
  }

  /** Returns a test for peers that have paused the flow, or undefined if nothing is paused. */
  by(flow: string, attributes?: AttributeSet): ((peer: string) => boolean) | undefined {
    return this.#paused.size === 0 ? undefined : (peer) => this.has(peer, flow, attributes)
  }

  /** The promise form of `wait`. Undefined if the peer has not paused the flow. */
  waitFor(peer: string, flow: string, attributes?: AttributeSet): Promise<void> | undefined {
    if (!this.has(peer, flow, attributes)) return undefined
    return new Promise((resolve) => this.wait(flow, resolve, attributes))
  }

  has(peer: string, flow: string, attributes?: AttributeSet): boolean {
    const flows = this.#paused.size === 0 ? undefined : this.#paused.get(peer)
    return flows !== undefined && (flows.has(flow) || flows.has(keyOf(flow, attributes)))
  }

  /** Calls back when any peer resumes the flow. The caller must then choose a receiver again. */
  wait(flow: string, resume: () => void, attributes?: AttributeSet): void {
    const key = keyOf(flow, attributes)
    const waiting = this.#waiting.get(key)
    if (waiting === undefined) this.#waiting.set(key, [resume])
    else waiting.push(resume)
  }
}

function keyOf(flow: string, attributes: AttributeSet | undefined): string {
  return attributes === undefined ? flow : senderFlowOf(flow, senderOf(attributes))
}
