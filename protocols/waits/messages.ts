/** A wait report. Its hashes are computed as the README defines. */

import * as f from '../envelope/control/fields.ts'

/** An unsigned 32-bit integer. */
export type Hash = number

const hash = f.integer(0, 0xffff_ffff)
const name = f.matching(/^[^\p{Cc}\p{Cs}]{1,255}$/u)

const WAIT = f.struct({
  agent: name,
  request: f.flag,
  type: hash,
  id: hash,
  key: f.nullable(hash),
  /** Messages with the same `order` leave their sender one at a time. A job has an `order` and no `key`. */
  order: f.nullable(hash),
  /** Set if the sender named a node or an instance. */
  peer: f.nullable(hash),
  instance: f.nullable(hash)
})

/** A message, request or replicated job whose outcome a running handler awaits. */
export type Wait = Readonly<f.Infer<typeof WAIT>>

const RUN = f.struct({
  id: hash,
  key: f.nullable(hash),
  /** Null once the message is settled. */
  order: f.nullable(hash),
  waits: f.list(WAIT)
})

/** A run of a handler that has at least one wait. The other fields describe the message that it handles. */
export type WaitingRun = Readonly<f.Infer<typeof RUN>>

const HANDLER = f.struct({
  agent: name,
  instance: name,
  request: f.flag,
  /** Null for a catch-all handler, which takes every type that is not in `except`. */
  type: f.nullable(hash),
  except: f.list(hash),
  /** No slot is free, and `runs` lists every run. */
  full: f.flag,
  runs: f.list(RUN)
})

export type WaitingHandler = Readonly<f.Infer<typeof HANDLER>>

/** A signature and a rank. */
const VICTIM = f.tuple(hash, f.integer(Number.MIN_SAFE_INTEGER))

export const REPORT = f.map({
  /** A handler of the first agent waits for the second agent. */
  edges: f.list(f.tuple(name, name)),
  /** Only those of agents that lie on a cycle of `edges`. */
  handlers: f.list(HANDLER),
  /** The signatures of the deadlocks that the node sees and takes part in. */
  cycles: f.list(hash),
  /** For each of them in which the node can resolve a send early, the highest rank of such a send. */
  victims: f.normalize(f.optional(f.list(VICTIM)), (victims) => victims ?? [])
})

export type WaitReport = Readonly<f.Infer<typeof REPORT>>
