import type { Machine, Sink } from '../../../base/core/machine.ts'

export type CallInput =
  /** `patience`: ms after which it is given up. */
  | { kind: 'call'; call: number; peer: string; patience: number }
  | { kind: 'answered'; call: number }
  /** The peer can be reached, perhaps anew. */
  | { kind: 'reachable'; peer: string }
  | { kind: 'wake' }

export type CallEffect = { kind: 'say'; call: number } | { kind: 'give-up'; call: number }

interface Call {
  readonly peer: string
  readonly until: number
  pause: number
  due: number
}

/** ms until what was not answered is said again, doubled each time up to the longest. Guesses: several round trips, and what a partition may last on. */
const FIRST = 500
const LONGEST = 8_000

/** What is said to others until they answer: each time again after a longer pause, and at once when they come back. */
export class RetryingCalls implements Machine<CallInput, CallEffect> {
  readonly #calls = new Map<number, Call>()

  /** Monotonic ms when `wake` is to be handed in; Infinity while nobody is asked. One that comes early or for nothing does no harm. */
  get due(): number {
    let at = Number.POSITIVE_INFINITY
    for (const { due, until } of this.#calls.values()) at = Math.min(at, due, until)
    return at
  }

  handle(input: CallInput, now: number, sink: Sink<CallEffect>): void {
    if (input.kind === 'answered') this.#calls.delete(input.call)
    else if (input.kind === 'call') {
      const call = { peer: input.peer, until: now + input.patience, pause: FIRST, due: now + FIRST }
      this.#calls.set(input.call, call)
      sink.push({ kind: 'say', call: input.call })
    } else if (input.kind === 'reachable') {
      for (const [name, call] of this.#calls) if (call.peer === input.peer) this.#say(name, call, now, sink)
    } else {
      for (const [name, call] of this.#calls) {
        if (call.until <= now) {
          this.#calls.delete(name)
          sink.push({ kind: 'give-up', call: name })
        } else if (call.due <= now) this.#say(name, call, now, sink)
      }
    }
  }

  #say(name: number, call: Call, now: number, sink: Sink<CallEffect>): void {
    call.due = now + call.pause
    call.pause = Math.min(2 * call.pause, LONGEST)
    sink.push({ kind: 'say', call: name })
  }
}
