/** Retry state machine for key requests: exponential backoff, and an immediate retry when a peer returns. */

import type { Machine, Sink } from '../../../base/core/machine.ts'

export type CallInput =
  /** `timeoutMs` is the overall timeout in ms. */
  | { kind: 'call'; call: number; peer: string; timeoutMs: number }
  | { kind: 'answered'; call: number }
  /** The peer has become reachable. */
  | { kind: 'reachable'; peer: string }
  | { kind: 'wake' }

export type CallEffect = { kind: 'say' | 'give-up'; call: number; peer: string }

interface Call {
  readonly peer: string
  readonly until: number
  pause: number
  due: number
}

const BACKOFF_BASE_MS = 500
const BACKOFF_MAX_MS = 8_000

export class RetryingCalls implements Machine<CallInput, CallEffect> {
  readonly #calls = new Map<number, Call>()

  /** Monotonic time of the next `wake`, or Infinity. An early or spurious wake is harmless. */
  get due(): number {
    let at = Number.POSITIVE_INFINITY
    for (const { due, until } of this.#calls.values()) at = Math.min(at, due, until)
    return at
  }

  handle(input: CallInput, now: number, sink: Sink<CallEffect>): void {
    if (input.kind === 'answered') this.#calls.delete(input.call)
    else if (input.kind === 'call') {
      const call = {
        peer: input.peer,
        until: now + input.timeoutMs,
        pause: BACKOFF_BASE_MS,
        due: now + BACKOFF_BASE_MS
      }
      this.#calls.set(input.call, call)
      sink.push({ kind: 'say', call: input.call, peer: input.peer })
    } else if (input.kind === 'reachable') {
      for (const [name, call] of this.#calls) if (call.peer === input.peer) this.#send(name, call, now, sink)
    } else {
      for (const [name, call] of this.#calls) {
        if (call.until <= now) {
          this.#calls.delete(name)
          sink.push({ kind: 'give-up', call: name, peer: call.peer })
        } else if (call.due <= now) this.#send(name, call, now, sink)
      }
    }
  }

  #send(name: number, call: Call, now: number, sink: Sink<CallEffect>): void {
    call.due = now + call.pause
    call.pause = Math.min(2 * call.pause, BACKOFF_MAX_MS)
    sink.push({ kind: 'say', call: name, peer: call.peer })
  }
}
