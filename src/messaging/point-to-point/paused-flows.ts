/** Sender-side backpressure: tracks the flows that receivers have paused, and the sends that wait for them. */

import { flowOf } from '../../../protocols/point-to-point/codec.ts'
import { attemptAll } from '../../base/attempt-all.ts'

/** Maximum paused flows per peer. Further pauses are ignored, leaving link credit to slow the senders. */
const MAX_PAUSED = 16_384

/** The link or local mailbox that requested a pause. */
type Holder = object

/** Invariant: a flow is paused at a peer until all its holders have resumed it or closed. */
export class PausedFlows {
  /** Holders by peer and flow. */
  readonly #paused = new Map<string, Map<string, Set<Holder>>>()
  /** Waiting sends by flow, oldest first. */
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

  /** Runs synchronously, so that new sends cannot overtake waiting ones. */
  #wake(flow: string): void {
    const waiting = this.#waiting.get(flow)
    this.#waiting.delete(flow)
    if (waiting !== undefined) attemptAll(waiting, (resume) => resume())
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
  by(flow: string): ((peer: string) => boolean) | undefined {
    return this.#paused.size === 0 ? undefined : (peer) => this.#paused.get(peer)?.has(flow) === true
  }

  /** The promise form of `wait`. Undefined if the peer has not paused the flow. */
  waitFor(peer: string, flow: string): Promise<void> | undefined {
    if (!this.has(peer, flow)) return undefined
    return new Promise((resolve) => this.wait(flow, resolve))
  }

  has(peer: string, flow: string): boolean {
    return this.#paused.size > 0 && this.#paused.get(peer)?.has(flow) === true
  }

  /** Calls back when any peer resumes the flow. The caller must then choose a receiver again. */
  wait(flow: string, resume: () => void): void {
    const waiting = this.#waiting.get(flow)
    if (waiting === undefined) this.#waiting.set(flow, [resume])
    else waiting.push(resume)
  }
}
