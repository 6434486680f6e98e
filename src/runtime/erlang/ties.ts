import type { SignalWriter } from '../../../protocols/distributed-erlang/signal-writer.ts'
import type { Pid, Reference } from '../../../protocols/envelope/erlang-term/terms.ts'

/** Monitors and links of one node. A guess, and as many as calls can be under way. */
const MOST = 65_536

interface Monitor {
  readonly from: Pid
  readonly to: Pid | string
  readonly agent: string
  readonly reference: Reference
  /** Of the call that it was made for: nobody waits for the answer any longer. */
  onEnd: (() => void) | undefined
}

interface Link {
  readonly from: Pid
  readonly to: Pid
  readonly agent: string
}

/** Who on one other node is to hear when an agent here goes: processes that monitor it or are linked to it. */
export class Ties {
  readonly #monitors = new Map<string, Monitor>()
  readonly #links = new Map<string, Link>()

  /** False where there is no room. */
  monitor(agent: string, from: Pid, to: Pid | string, reference: Reference): boolean {
    if (this.#monitors.size >= MOST) return false
    this.#monitors.set(keyOf(reference.words), { agent, from, to, reference, onEnd: undefined })
    return true
  }

  demonitor(reference: Reference): void {
    const key = keyOf(reference.words)
    const monitor = this.#monitors.get(key)
    this.#monitors.delete(key)
    monitor?.onEnd?.()
  }

  /** A call's monitor has the reference by which its answer is recognised. */
  called(reference: Reference, onEnd: (() => void) | undefined): void {
    const monitor = this.#monitors.get(keyOf(reference.words))
    if (monitor !== undefined) monitor.onEnd = onEnd
  }

  link(agent: string, from: Pid, to: Pid): boolean {
    if (this.#links.size >= MOST) return false
    this.#links.set(pairOf(from, to), { agent, from, to })
    return true
  }

  unlink(from: Pid, to: Pid): void {
    this.#links.delete(pairOf(from, to))
  }

  /**
   * Tells monitors and links that an agent is gone. The monitor of a call in flight is left out: a draining agent still
   * answers, and a 'DOWN' would make `gen_server:call` exit first. If the agent died, the call is answered with an error.
   */
  gone(agent: string, signals: () => SignalWriter): void {
    for (const [key, { agent: name, from, to, reference, onEnd }] of this.#monitors) {
      if (name !== agent || onEnd !== undefined) continue
      this.#monitors.delete(key)
      signals().down(to, from, reference, 'shutdown')
    }
    for (const [key, { agent: name, from, to }] of this.#links) {
      if (name !== agent) continue
      this.#links.delete(key)
      signals().exit(to, from, 'shutdown')
    }
  }

  /** The other node is gone, and with it whoever waits for an answer. */
  close(): void {
    for (const { onEnd } of this.#monitors.values()) onEnd?.()
    this.#monitors.clear()
    this.#links.clear()
  }
}

function keyOf(words: readonly number[]): string {
  return words.join('.')
}

function pairOf(from: Pid, to: Pid): string {
  return `${from.id}.${from.serial} ${to.id}.${to.serial}`
}
