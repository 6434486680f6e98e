/**
 * A mutant is a deliberate bug that a simulation must detect. It is applied only in the process that runs it, so
 * production code has no test switches.
 */

/** The guarantee that the mutant breaks. */
export type Invariant =
  | 'acknowledged messages are never lost'
  | 'no effect is applied twice'
  | 'data faults lose nothing silently'
  | 'messages with one key stay in order'
  | 'causal order'
  | 'dead letters are never lost'
  | 'subscriptions report every gap'
  | 'a queue group shares its publications'
  | 'committed entries are never lost'
  | 'total order'
  | 'a pool shares and finishes its jobs'
  | 'only its own failures hold a job back'
  | 'a consensus group is consistent'
  | 'a group survives restores'
  | 'one control plane forms and keeps its voters'
  | 'a rolling update loses nothing'
  | 'replicated jobs survive faults'
  | 'a step is paid for once'
  | 'limits hold and no tenant starves'
  | 'a budget holds, and failures stay with their tenant'
  | 'an interruption changes nothing'
  | 'jobs outlast an outage'
  | 'the job of an HTTP worker outlives its gateway'
  | 'replicated topics survive faults'
  | 'a lost payload affects nothing else'
  | 'full disks do not stop the backlog'
  | 'a slow link breaks nothing'
  | 'a call outlives its connection'
  | 'accepted work is done'
  | 'gossip converges'
  | 'the overlay stays connected'
  | 'revocations are permanent'
  | 'protected messages stay protected'

export interface Mutant {
  /** A short description of the bug. */
  readonly name: string
  readonly guarantee: Invariant
  /** The scenario that must detect it. */
  readonly scenario: string
  /** Detected within a dozen seeds. The test suite runs the first such mutant of each invariant. */
  readonly soon?: boolean
  /** The first seed that detects it, counting from 1. The test suite tries this seed before it searches. */
  readonly seed?: number
  /** Needs a fault or a check of its own. The test suite requires several seeds to detect it, since one may be luck. */
  readonly often?: boolean
  /** Path relative to the repository root. */
  readonly file: string
  /** Must occur exactly once in the file, so that an outdated mutant fails the tests. */
  readonly find: string
  readonly replace: string
}
