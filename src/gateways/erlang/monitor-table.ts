/** Tracks the monitors and links that one Erlang node's processes hold on agents. */

import type { SignalWriter } from '../../../protocols/distributed-erlang/signal-writer.ts'
import type { Pid, Reference } from '../../../protocols/envelope/erlang-term/terms.ts'

/** Applies to monitors and links separately. Each call in flight uses a monitor. */
const MAX_ENTRIES = 65_536

interface Monitor {
  readonly from: Pid
  readonly to: Pid | string
  readonly agent: string
  readonly reference: Reference
  /** Cancels the call that this monitor belongs to. */
  onEnd: (() => void) | undefined
}

interface Link {
  readonly from: Pid
  readonly to: Pid
  readonly agent: string
}

export class MonitorTable {
  readonly #monitors = new Map<string, Monitor>()
  readonly #links = new Map<string, Link>()

  /** Returns false if the table is full. */
  monitor(agent: string, from: Pid, to: Pid | string, reference: Reference): boolean {
    if (this.#monitors.size >= MAX_ENTRIES) return false
    this.#monitors.set(keyOf(reference.words), { agent, from, to, reference, onEnd: undefined })
    return true
  }

  demonitor(reference: Reference): void {
    const key = keyOf(reference.words)
    const monitor = this.#monitors.get(key)
    this.#monitors.delete(key)
    monitor?.onEnd?.()
  }

  /** Attaches a call to its monitor. `gen_server:call` uses the monitor reference as the reply tag. */
  called(reference: Reference, onEnd: (() => void) | undefined): void {
    const monitor = this.#monitors.get(keyOf(reference.words))
    if (monitor !== undefined) monitor.onEnd = onEnd
  }

  link(agent: string, from: Pid, to: Pid): boolean {
    if (this.#links.size >= MAX_ENTRIES) return false
    this.#links.set(pairOf(from, to), { agent, from, to })
    return true
  }

  unlink(from: Pid, to: Pid): void {
    this.#links.delete(pairOf(from, to))
  }

  /**
   * Tells monitors and links that an agent is gone. The monitor of a call in flight is left out: a draining agent still
   * answers, and a 'DOWN' would make `gen_server:call` exit first. If the agent died, the call is answered with an
   * error.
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

  /** Cancels all calls after the connection has closed. */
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
