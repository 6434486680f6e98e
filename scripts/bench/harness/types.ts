/** Types for benchmark jobs, implementations and measurements. */

import type { Priority } from '../../../src/index.ts'
import type { AccessLink } from '../../../test/kit/nat-network.ts'
import type { Tally } from './tally.ts'

/** Messaging patterns. Some run between two processes, and the others within one. */
export type Pattern =
  | 'one-way'
  | 'acknowledged'
  | 'requests'
  | 'control'
  | 'stream'
  | 'reply-stream'
  | 'publish'
  | 'lone-publish'
  | 'gossip'
  | 'gossip-map'
  | 'local'
  | 'local-ruled'
  | 'local-requests'
  | 'local-stream'
  | 'pipeline'
  | 'pool-sends'
  | 'pool-requests'
  | 'rolling-restart'
  | 'write'
  | 'read'
  | 'resolve'
  | 'decide'
  | 'match'
  | 'causal'
  | 'durable'
  | 'lone-durable'
  | 'exactly-once'
  | 'store'
  | 'recovery'
  | 'spill'
  | 'spill-topic'
  | 'lone'
  | 'replay-window'
  | 'consensus'
  | 'consensus-lone'
  | 'consensus-reads'
  | 'consensus-eventual'
  | 'consensus-failover'
  | 'consensus-compaction'
  | 'replicated-jobs'
  | 'replicated-backlog'
  | 'replicated-steps'
  | 'replicated-topics'
  | 'replicated-waits'
  | 'replicated-chat'
  | 'replicated-streams'
  | 'python'
  | 'large-mesh'
  | 'redial'
  | 'startup'
  | 'tokens'

/** The parameters of one measurement. */
export interface Job {
  /** The implementation under test: a baseline, `ours`, or a named configuration of the mesh. */
  contender: string
  pattern: Pattern
  /** The latest release, or the commit `BENCH_BASE`, runs in place of the working tree. */
  released?: boolean
  /** The working tree runs, but is loaded through the same hook as a release. */
  facesRelease?: boolean
  /** A single-process job runs in a private network namespace, with the servers that it starts. */
  isolated?: boolean
  /** The sender reuses one buffer, and the handler borrows its bytes. */
  reuses?: boolean
  /** Messages sent before the clock starts, so that every contender is compiled and connected. */
  warmUp: number
  /** Number of measured messages. */
  messages: number
  /**
   * Makes a two-process job run for a time. The warm-up repeats in growing rounds, and its last rate sets the number of
   * measured messages.
   */
  seconds?: { warmUp: number; measured: number }
  /** Payload size in bytes. */
  bytes: number
  /** The data in side-by-side cases. Default: `bytes` random bytes. */
  payload?: 'stamped' | 'chat' | 'embedding' | 'number-array'
  /** How often the receiving process gets each message: once for each subscriber or stage. Default 1. */
  copies?: number
  /** Requests or unacknowledged messages outstanding at once; records of one fdatasync. */
  inFlight: number
  /** Number of nodes, agents, subscriptions, consensus groups, steps, streams or slots, depending on the pattern. */
  size: number
  /** Jobs that stay queued during the measurement. */
  backlog?: number
  /** Voters per consensus group. Default 3. */
  voters?: number
  /** Message priority, if supported. Defaults to that of the message type. */
  priority?: Priority
  /** The name of a flood in `test/kit/floods` to run against the receiver. Default none. */
  flood?: string
  /** Packet loss ratio in each direction. Default 0. */
  loss?: number
  /** The emulated link of each host behind a router. */
  link?: AccessLink
  /** The contender whose download fills that link. Default: the job's own. */
  beside?: string
  /** Allows reusing processes, for smoke tests. Default false. */
  used?: boolean
}

/** A contender's receiving endpoint. It counts messages in `tally`. */
export interface Receiver {
  /** An opaque address for the sender. */
  address: string
  /** Ids of helper processes whose resource use counts towards the receiver's. */
  processes?: readonly number[]
  /** Optional preparation before each run. */
  expect?(messages: number): Promise<void>
  /** Called after all messages are sent. Returns additional figures by name. */
  sent?(): Promise<Record<string, number>>
  /** Called after all messages have arrived. The clock runs until it resolves, when their outcomes are committed. */
  committed?(): Promise<void>
  /** Starts CPU profiles in the helper processes, which `close` saves. */
  profile?(): Promise<void>
  close(): Promise<void>
}

/** A contender's sending endpoint. */
export interface Sender {
  /** Resolves when all messages are sent, or answered if the pattern has replies. `latency` takes µs. */
  run(messages: number, latency: (us: number) => void): Promise<void>
  close(): Promise<void>
}

/** An implementation of messaging between two processes. */
export interface Contender {
  receive(job: Job, tally: Tally): Promise<Receiver>
  connect(job: Job, address: string, tally: Tally): Promise<Sender>
}

/** A single-process benchmark. Its `peakMiB` covers only helper processes; the harness adds this process's. */
export type Solo = (job: Job, schedule: Schedule) => Promise<Measurement>

/**
 * Decides when the measured part of a warmed-up benchmark runs, and resolves with its total. `run` measures a share of
 * the job's messages or time. Only a benchmark that uses its schedule can be compared in slices.
 */
export type Schedule = (run: (share: number) => Promise<Phase>) => Promise<Phase>

/** The measured part of a run, or a slice of it. */
export type Phase = Omit<Measurement, 'peakMiB'>

/** The result of one run of one contender. */
export interface Measurement {
  messages: number
  seconds: number
  /** Latency in µs, for patterns with replies. */
  p50?: number
  p99?: number
  /** User and system time of every process that took part, in seconds, within the measured part. */
  cpuSeconds: number
  /** The receiver's share of `cpuSeconds`, in two-process runs. */
  receiverSeconds?: number
  /** Largest resident set of every process that took part, summed, in MiB. */
  peakMiB: number
  /** Additional figures, keyed by name and unit. */
  extra?: Record<string, number>
}
