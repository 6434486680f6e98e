/** Indexes the members of a queue group by pattern. */

import type { QueueReport } from '../../../../protocols/publish-subscribe/messages.ts'
import { DeadlineHeap } from '../../../base/core/collections/deadline-heap.ts'
import { PatternTrie } from '../../../base/core/collections/pattern-trie.ts'
import { STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import { OutlierDetector } from '../../../routing/core/outlier-detector.ts'
import type { QueueInterest } from '../../core/interest.ts'
import type { WorkItem } from './queue-backlog.ts'

export interface QueueMember extends QueueInterest {
  readonly peer: string
}

export interface MemberState extends QueueMember {
  readonly key: string
  readonly pool: Pool
  /** Its name in the pool's outlier detector. */
  readonly worker: string
  /** Unfinished assignments by tag. */
  readonly inFlight: Map<number, WorkItem>
  /** Messages that the next assignment may carry. */
  credit: number
  /** The member is waiting for an answer to its request. */
  pulled: boolean
  round: number
  confirmedRound: number
  isHandoverSent: boolean
  /** The member with the lowest turn was served longest ago. */
  turn: number
  /** The number of crashes in the group that its credit takes into account. */
  crashesSeen: number
  state: QueueReport['state']
  /** When to ask the member what it holds, if it holds or could take anything. */
  probeAt: number
  /** Set when the member leaves the view: when its assignments are reclaimed. */
  removeAt?: number
  /** When its node was declared dead. Undefined if it left by itself, or if its node has returned. */
  lostAt?: number | undefined
  /** Its node is reconnecting. The group collects for it, and it keeps the assignments that cannot move. */
  isAbsent?: boolean
  /** It has left by itself. */
  hasLeft?: boolean
}

/** The time after a pool has lost its last member. */
export interface Vacancy {
  readonly until: number
  /** The reporting node's clock is still being read. Announcing a guess would prolong the vacancy at other nodes. */
  readonly isProvisional?: boolean
  /** The member was at least once, so new publications wait for its successor. */
  readonly collects: boolean
  /** This node knew the member. Otherwise another node has reported the vacancy. */
  readonly isFirstHand: boolean
}

/** The members of a queue group that have the same pattern. A pool has either members or a vacancy. */
export class Pool {
  readonly pattern: string
  readonly outliers = new OutlierDetector<string>()
  readonly members = new Set<MemberState>()
  /** The former members whose node is reconnecting. */
  readonly absent = new Set<MemberState>()
  /** When each former worker left. */
  readonly departed = new Map<string, number>()
  vacancy: Vacancy | undefined
  /** The end of the vacancy, and the pool's place in a `DeadlineHeap`. */
  at = 0
  slot = -1
  readonly #workers = new Set<string>()

  constructor(pattern: string) {
    this.pattern = pattern
  }

  /** Whether new publications belong in the backlog. */
  get collects(): boolean {
    return this.members.size + this.absent.size > 0 || this.vacancy?.collects === true
  }

  /** Returns the peer's lowest free name, so that a loop which subscribes again after an error keeps its history. */
  nameWorker(peer: string): string {
    let slot = 0
    while (this.#workers.has(`${peer} ${this.pattern} ${slot}`)) slot++
    const worker = `${peer} ${this.pattern} ${slot}`
    this.#workers.add(worker)
    this.departed.delete(worker)
    return worker
  }

  /** Also forgets the history of the workers that left long ago. */
  remove(member: MemberState, now: number): void {
    for (const [worker, leftAt] of this.departed) {
      if (now - leftAt < STALL_LIMIT_MS) break
      this.departed.delete(worker)
      this.outliers.forget(worker)
    }
    this.members.delete(member)
    this.#workers.delete(member.worker)
    this.departed.set(member.worker, now)
  }
}

export class MemberPools {
  readonly byPattern = new PatternTrie<Pool>()
  readonly expiries = new DeadlineHeap<Pool>()
  /** The vacant pools that collect publications, and those that only keep their backlog. */
  readonly collecting = new Set<Pool>()
  readonly lingering = new Set<Pool>()

  matching(topic: string): Pool[] {
    return this.byPattern.match(topic, [])
  }

  members(topic: string): MemberState[] {
    return this.matching(topic).flatMap(({ members }) => [...members])
  }

  setVacancy(pool: Pool, vacancy: Vacancy | undefined): void {
    this.expiries.remove(pool)
    this.collecting.delete(pool)
    this.lingering.delete(pool)
    pool.vacancy = vacancy
    if (vacancy === undefined) return
    pool.at = vacancy.until
    this.expiries.add(pool)
    this[vacancy.collects ? 'collecting' : 'lingering'].add(pool)
  }
}
