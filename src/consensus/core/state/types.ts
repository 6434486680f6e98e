/** The interface of replicated state machines. */

/** The log entry being applied. */
export interface ApplyContext {
  /** Increases with each command and is the same on every replica. */
  readonly index: number
  readonly term: number
}

/**
 * A state machine replicated by a consensus group. It must be deterministic: no clock, no randomness, and no state that
 * a snapshot does not restore, including iteration order.
 *
 * Commands, results and snapshots are plain message data, including Map, Set, Date, bytes and undefined. All four
 * methods are synchronous. They must not mutate a command, which `watch()` also yields. Callers get copies of results.
 */
export interface StateMachine {
  /**
   * Applies a command, which is nested at most 124 levels deep and may be retained. A thrown error's code and message
   * become the outcome, and must be the same on every replica.
   */
  apply(command: unknown, at: ApplyContext): unknown
  /** Must not change the state. May throw. */
  query(question: unknown): unknown
  /**
   * Returns the state, which is encoded at once. An array is instead encoded incrementally, so later commands must not
   * mutate its items.
   */
  snapshot(): unknown
  /** Replaces the whole state and takes ownership of `state`. Throwing rejects the snapshot. */
  restore(state: unknown): void
}

/** A section of a group's state. */
export interface Part extends StateMachine {
  /** Whether the command stores application data. May throw if it is malformed. */
  addsData?(command: unknown): boolean
}

export type Outcome =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly code: string; readonly message: string }
