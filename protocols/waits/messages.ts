/** The types of a wait report. Fields of the type `Hash` are computed as the README defines. */

/** An unsigned 32-bit integer. */
export type Hash = number

/** A message, request or replicated job whose outcome a running handler awaits. */
export interface Wait {
  readonly agent: string
  readonly request: boolean
  readonly type: Hash
  readonly id: Hash
  readonly key: Hash | null
  /** Messages with the same `order` leave their sender one at a time. A job has an `order` and no `key`. */
  readonly order: Hash | null
  /** Set if the sender named a node or an instance. */
  readonly peer: Hash | null
  readonly instance: Hash | null
}

/** A run of a handler that has at least one wait. The other fields describe the message that it handles. */
export interface WaitingRun {
  readonly id: Hash
  readonly key: Hash | null
  /** Null once the message is settled. */
  readonly order: Hash | null
  readonly waits: readonly Wait[]
}

export interface WaitingHandler {
  readonly agent: string
  readonly instance: string
  readonly request: boolean
  /** Null for a catch-all handler, which takes every type that is not in `except`. */
  readonly type: Hash | null
  readonly except: readonly Hash[]
  /** No slot is free, and `runs` lists every run. */
  readonly full: boolean
  readonly runs: readonly WaitingRun[]
}

export interface WaitReport {
  /** A handler of the first agent waits for the second agent. */
  readonly edges: readonly (readonly [from: string, to: string])[]
  /** Only those of agents that lie on a cycle of `edges`. */
  readonly handlers: readonly WaitingHandler[]
  /** The signatures of the deadlocks that the node sees and takes part in. */
  readonly cycles: readonly Hash[]
  /** For each of them in which the node can resolve a send early, the highest rank of such a send. */
  readonly victims: readonly (readonly [signature: Hash, rank: number])[]
}
