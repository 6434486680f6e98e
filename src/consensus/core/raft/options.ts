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
  /** Bytes in flight per follower at which appends pause. Default 4 MiB. */
  maxInflightBytes: number
  /** The size of a snapshot chunk. Default 256 KiB. */
  chunkBytes: number
  /**
   * Read lease in ms, counted from the sending of a heartbeat that a quorum answered (thesis 6.4.1). It must be set on
   * all nodes, and be shorter than `electionTicks` − 1 ticks on the fastest clock. By default every read is confirmed
   * and no clock is trusted.
   */
  lease: number | undefined
}

const DEFAULTS: RaftOptions = {
  electionTicks: 10,
  heartbeatTicks: 1,
  maxAppendBytes: 256 * 1024,
  maxInflight: 256,
  maxInflightBytes: 4 * 1024 * 1024,
  chunkBytes: 256 * 1024,
  lease: undefined
}

export function withDefaults(options: Partial<RaftOptions>): RaftOptions {
  const all = { ...DEFAULTS, ...options }
  if (all.heartbeatTicks >= all.electionTicks)
    throw new RangeError('electionTicks must be greater than heartbeatTicks.')
  return all
}
