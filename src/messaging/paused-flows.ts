import { flowOf } from '../../protocols/point-to-point/codec.ts'
import { attemptAll } from '../base/attempt-all.ts'

/** Flows that one peer may have paused: past it a pause is ignored, and the peer's credit is what holds its senders. */
const MAX_PAUSED = 16_384

/** Whoever asked for the pause: a link, or a queue of this node. */
type Holder = object

/**
 * Flows whose queue is above its high watermark: their senders here wait until one is below the low one. Invariant: a flow
 * is paused at a peer while anybody there that asked for it has neither taken it back nor gone.
 */
export class PausedFlows {
  /** By peer and flow: who asked. */
  readonly #paused = new Map<string, Map<string, Set<Holder>>>()
  /** By flow: who waits, first come, first served. */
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
    if (this.#release(peer, flow, holder)) this.#call(flow)
  }

  /** Whether the flow is paused there no longer. */
  #release(peer: string, flow: string, holder: Holder): boolean {
    const flows = this.#paused.get(peer)
    const holders = flows?.get(flow)
    if (flows === undefined || !holders?.delete(holder) || holders.size > 0) return false
    flows.delete(flow)
    if (flows.size === 0) this.#paused.delete(peer)
    return true
  }

  /** One more has the name: it may take what others do not. */
  joined(agent: string): void {
    for (const flow of this.#waiting.keys()) if (flow.startsWith(flowOf(agent, ''))) this.#call(flow)
  }

  /** At once: what is sent in the same turn was sent later than what waits. */
  #call(flow: string): void {
    const waiting = this.#waiting.get(flow)
    this.#waiting.delete(flow)
    if (waiting !== undefined) attemptAll(waiting, (resume) => resume())
  }

  /** The link over which it asked is gone: whoever waits for nobody else tries again. */
  forget(peer: string, holder: Holder): void {
    const flows = [...(this.#paused.get(peer)?.keys() ?? [])].filter((flow) => this.#release(peer, flow, holder))
    // Not before all has ended that was on the link.
    for (const flow of flows) queueMicrotask(() => this.#call(flow))
  }

  forgetAll(): void {
    this.#paused.clear()
    for (const flow of [...this.#waiting.keys()]) this.#call(flow)
  }

  /** Whether a peer has paused the flow; undefined where nobody has paused anything. */
  by(flow: string): ((peer: string) => boolean) | undefined {
    return this.#paused.size === 0 ? undefined : (peer) => this.#paused.get(peer)?.has(flow) === true
  }

  /** Undefined where nobody has to wait; else resolves as `wait` calls. */
  waitFor(peer: string, flow: string): Promise<void> | undefined {
    if (!this.has(peer, flow)) return undefined
    return new Promise((resolve) => this.wait(flow, resolve))
  }

  /** Whether the peer takes no more of the flow now. */
  has(peer: string, flow: string): boolean {
    return this.#paused.size > 0 && this.#paused.get(peer)?.has(flow) === true
  }

  /** Calls back when any peer takes more of the flow, and not only one: then somebody is to be chosen again. */
  wait(flow: string, resume: () => void): void {
    const waiting = this.#waiting.get(flow)
    if (waiting === undefined) this.#waiting.set(flow, [resume])
    else waiting.push(resume)
  }
}
