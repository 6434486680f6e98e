/** Retry state machine for key requests: exponential backoff, and an immediate retry when a peer returns. */

import { BoundedMap, MAX_TRACKED_PEERS } from '../../../base/core/collections/bounded-map.ts'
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

/** Unanswered calls to one peer that overlap or follow each other at once. */
interface Series {
  readonly since: number
  /** A later call begins a new series. */
  until: number
}

/** A call that is made this soon after another has timed out continues its series. */
const SERIES_GAP_MS = 1_000
const BACKOFF_BASE_MS = 500
const BACKOFF_MAX_MS = 8_000

export class RetryingCalls implements Machine<CallInput, CallEffect> {
  readonly #calls = new Map<number, Call>()
  readonly #series = new BoundedMap<string, Series>(MAX_TRACKED_PEERS)

  /** Monotonic time of the next `wake`, or Infinity. An early or spurious wake is harmless. */
  get due(): number {
    let at = Number.POSITIVE_INFINITY
    for (const { due, until } of this.#calls.values()) at = Math.min(at, due, until)
    return at
  }

  /** How long the peer has been called without a pause and without any answer, in ms. */
  unansweredFor(peer: string, now: number): number {
    const series = this.#series.get(peer)
    return series === undefined || now > series.until ? 0 : now - series.since
  }

  handle(input: CallInput, now: number, sink: Sink<CallEffect>): void {
    if (input.kind === 'answered') this.#answered(input.call, now)
    else if (input.kind === 'call') {
      const call = {
        peer: input.peer,
        until: now + input.timeoutMs,
        pause: BACKOFF_BASE_MS,
        due: now + BACKOFF_BASE_MS
      }
      this.#calls.set(input.call, call)
      this.#extendSeries(call, now)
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

  /** An answer ends the series. The calls that remain begin the next one. */
  #answered(name: number, now: number): void {
    const peer = this.#calls.get(name)?.peer
    if (peer === undefined) return
    this.#calls.delete(name)
    this.#series.delete(peer)
    for (const call of this.#calls.values()) if (call.peer === peer) this.#extendSeries(call, now)
  }

  #extendSeries({ peer, until }: Call, now: number): void {
    const known = this.#series.get(peer)
    const series = known === undefined || now > known.until ? { since: now, until: now } : known
    series.until = Math.max(series.until, until + SERIES_GAP_MS)
    this.#series.touch(peer, series)
  }

  #send(name: number, call: Call, now: number, sink: Sink<CallEffect>): void {
    call.due = now + call.pause
    call.pause = Math.min(2 * call.pause, BACKOFF_MAX_MS)
    sink.push({ kind: 'say', call: name, peer: call.peer })
  }
}
