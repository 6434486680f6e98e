/** What the parts of the topics group's leader share. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { Section, StoredPublication, TopicRetention } from '../../../../protocols/replicated-topics/messages.ts'
import type { Limiter } from '../../../base/limiter.ts'
import type { Clock, RandomSource } from '../../../base/ports.ts'
import type { PagedTerm } from '../../../consensus/paged/paged-replica.ts'
import type { DeadLetter, DeadLetterQueue } from '../../../delivery/sender/dead-letters/dead-letters.ts'
import type { TopicAuthorizer } from '../../common/topic-authorizer.ts'
import type { MessageCodec, PubSubEvent } from '../../common/types.ts'
import type { QueueGroupLimits } from '../../core/queue-types.ts'
import type { Consumer } from '../core/topic-table.ts'
import type { FullLog } from './full-log.ts'
import type { MemoryBudget } from './memory-budget.ts'
import type { PositionOwners } from './position-owners.ts'
import type { TopicState } from './topic-state.ts'

export type LetterFailure = Pick<DeadLetter, 'code' | 'reason' | 'attempts'>

/** The parts of the node that a leader uses. */
export interface LeaderComponents {
  readonly clock: Clock
  readonly rng: RandomSource
  readonly codec: MessageCodec
  readonly admission: TopicAuthorizer
  readonly limits: {
    readonly messageBytes: number
    readonly letters: number
    readonly queue: QueueGroupLimits
    readonly retention: TopicRetention
  }
  /** See `Distances`. */
  distance(peer: string): number | undefined
  /** Whether the membership view knows that the peer is not running. */
  isGone(peer: string): boolean
  /** Whether the peer belongs to the control plane. */
  isMember(peer: string): boolean
  /** Whether the peer holds a replica of the group. Unlike `isMember`, it reports no denial for other peers. */
  isVoter(peer: string): boolean
  emit(event: PubSubEvent): void
  readonly letterKept: DeadLetterQueue['kept']
}

/** The parts that belong to one leadership. */
export interface Term
  extends LeaderComponents,
    Pick<PagedTerm<TopicState, unknown>, 'state' | 'checkLeading' | 'confirm'> {
  readonly owners: PositionOwners
  readonly fullLog: FullLog
  /** Limits the reads of the log, because one publication can wake thousands of readers. */
  readonly reading: Limiter
  /** For the publications that queue groups have read and not finished, for the replies that carry them, and for held ones. */
  readonly budgets: Readonly<Record<'backlogs' | 'replies' | 'holds', MemoryBudget>>
  /** Returns the sections that store a dead letter. The caller must commit them at once. */
  addLetter(consumer: Consumer, publication: StoredPublication, failure: LetterFailure): Section[]
  /** The time that a command would get now. Compare the table's times with it, not with the wall clock. */
  logTime(): number
  /** See `LogClock.extend`. */
  extend(age: number): number
  /** Says why the voters' disks cannot take `bytes` more of publications, if so. Throws `ERR_OVERLOADED`. */
  refusal(bytes: number, owned?: () => number): MeshError | undefined
  /** See `VoterDisks.reserveLeft`. */
  reserveLeft(): number
  /** The bytes of dead letters that the voters' disks allow. */
  letterRoom(): number
  /** Proposes the sections in one command. Resolves once they and all earlier ones are applied. */
  commit(...sections: Section[]): Promise<unknown>
  /** Throws `ERR_INVALID_TOPIC` or `ERR_FORBIDDEN`. */
  checkReader(peer: string, pattern: string): void
}
