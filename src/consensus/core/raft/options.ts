/** Tuning options of the Raft state machine. */

export interface RaftOptions {
  /** The minimum election timeout T in ticks. Each timeout is drawn from [T, 2T). Default 10, as in etcd. */
  electionTicks: number
  /** Ticks between heartbeats. Default 1. */
  heartbeatTicks: number
  /** Maximum size of an append or a batch to apply. A larger entry is sent alone. Default 256 KiB. */
  maxAppendBytes: number
  /** Maximum appends in flight per follower. Default 256, as in etcd's example. */
  maxInflight: number
  /** Bytes in flight per follower at which appends and snapshot chunks pause. Default 4 MiB. */
  maxInflightBytes: number
  /** The size of a snapshot chunk. Default 256 KiB. */
  chunkBytes: number
}

const DEFAULTS: RaftOptions = {
  electionTicks: 10,
  heartbeatTicks: 1,
  maxAppendBytes: 256 * 1024,
  maxInflight: 256,
  maxInflightBytes: 4 * 1024 * 1024,
  chunkBytes: 256 * 1024
}

export function withDefaults(options: Partial<RaftOptions>): RaftOptions {
  const all = { ...DEFAULTS, ...options }
  if (all.heartbeatTicks >= all.electionTicks)
    throw new RangeError('electionTicks must be greater than heartbeatTicks.')
  return all
}
