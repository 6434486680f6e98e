/**
 * The interface of a pure state machine: it takes an input and the time, and produces effects. A machine never reads a
 * clock or waits, and its randomness is injected. It requests timers as effects and receives their expiry as inputs.
 */
export interface Machine<Input, Effect> {
  /** `now` is monotonic ms. Effects go to `sink` to avoid allocating an array per input. */
  handle(input: Input, now: number, sink: Sink<Effect>): void
}

export interface Sink<Effect> {
  push(effect: Effect): unknown
}

/** Injected randomness, uniform in [0, 1). */
export type Random = () => number
