/** This node's member of the topics group, and the periods in which it leads. */

import { MeshError } from '../../../../protocols/errors.ts'
import { encodeCommand } from '../../../../protocols/replicated-topics/command-codec.ts'
import type { Call, Section, TopicRetention } from '../../../../protocols/replicated-topics/messages.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { Limiter } from '../../../base/limiter.ts'
import type { Timer } from '../../../base/ports.ts'
import {
  type Leader,
  PagedReplica,
  type PagedReplicaComponents,
  type PagedTerm
} from '../../../consensus/paged/paged-replica.ts'
import { Proposer, type ProposerComponents } from '../../../consensus/paged/proposer.ts'
import { randomId } from '../../common/random-id.ts'
import { Consumers } from './consumers.ts'
import { Evictor } from './evictor.ts'
import { FullLog } from './full-log.ts'
import { GroupLetters } from './group-letters.ts'
import { Intake } from './intake.ts'
import { LogClock } from './log-clock.ts'
import { LogReads } from './log-reads.ts'
import { MemoryBudget } from './memory-budget.ts'
import { PositionOwners } from './position-owners.ts'
import { TopicState } from './topic-state.ts'
import type { LeaderComponents, Term } from './types.ts'

const TICK_MS = 250
/** Publications are evicted with other commands. An idle leader does it at most this often. */
const EVICTION_MS = 1_000
const MAX_READING = 16
/** The memory for queue groups is a quarter of the log's size within these bounds, or four of the largest messages. */
const MIN_QUEUE_BYTES = 4 * 2 ** 20
const MAX_QUEUE_BYTES = 256 * 2 ** 20
/** A queue group may take half of it, which is 131,072 held publications. */
const HOLD_BYTES = 32 * 2 ** 20
/** Moves a table to version 2. It is part of a leader's first command, so all replicas change their rules at one index. */
const UPGRADE: Section = { kind: 'forget', fingerprints: [] }

export class TopicReplica extends PagedReplica<Call, TopicState, TopicProposer, Leadership> {
  constructor(components: LeaderComponents, member: PagedReplicaComponents) {
    super(
      {
        createState: (parts) => new TopicState(parts),
        createProposer: (parts, state) =>
          new TopicProposer(randomId(components.rng) + 1, components.limits.retention, state, parts),
        lead: (term) => new Leadership(components, term)
      },
      member
    )
  }
}

class TopicProposer extends Proposer<readonly Section[]> {
  /** Set once the table has the time of earlier leaders. */
  logClock: LogClock | undefined
  readonly #run: number
  readonly #retention: TopicRetention
  readonly #state: TopicState

  constructor(run: number, retention: TopicRetention, state: TopicState, components: ProposerComponents) {
    super(components)
    this.#run = run
    this.#retention = retention
    this.#state = state
  }

  /** The age at which publications are evicted, in the log's time. */
  get age(): number {
    return this.logClock?.extend(this.#retention.age) ?? this.#retention.age
  }

  commit(sections: readonly Section[]): Promise<unknown> {
    const size = sections.reduce((sum, section) => sum + sizeOf(section), 0)
    if (sections.length > 0) this.addSection(sections, 0, size)
    return this.committed
  }

  protected encode(now: number, sections: readonly (readonly Section[])[], size: number): Uint8Array {
    const time = this.logClock?.now(this.#state.table.log.time) ?? now
    const all = this.#state.isUpgraded ? sections.flat() : [UPGRADE, ...sections.flat()]
    return encodeCommand(
      { time, run: this.#run, retention: { ...this.#retention, age: this.age }, sections: all },
      size
    )
  }
}

/** An estimate. */
function sizeOf(section: Section): number {
  if (section.kind === 'batch')
    return section.batch.length + 64 * section.spans.length + 20 * section.fingerprints.length
  if (section.kind === 'evict') return 8 + section.batch.length + 64 * section.spans.length + 2 * section.indexes.length
  if (section.kind === 'forget') return 16 * section.fingerprints.length
  if (section.kind === 'progress')
    return 256 + 2 * (section.opened.length + section.closed.length + section.early.length)
  const changes = section.kind === 'save' ? section.changes : []
  return changes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0) + 8, 256)
}

class Leadership implements Leader<Call> {
  readonly consumers: Consumers
  readonly letters: GroupLetters
  readonly #term: Term
  readonly #proposer: TopicProposer
  readonly #intake: Intake
  readonly #reads: LogReads
  readonly #evictor: Evictor
  #timer: Timer | undefined
  /** Monotonic ms. */
  #evictAt = 0

  constructor(
    components: LeaderComponents,
    { state, proposer, checkLeading, confirm }: PagedTerm<TopicState, TopicProposer>
  ) {
    const { retention, messageBytes } = components.limits
    const queueBytes = Math.max(MIN_QUEUE_BYTES, 4 * messageBytes, Math.min(retention.bytes / 4, MAX_QUEUE_BYTES))
    const logClock = (proposer.logClock = new LogClock(components.clock, state.table.log.time))
    const term: Term = (this.#term = {
      ...components,
      state,
      owners: new PositionOwners(components.admission),
      fullLog: new FullLog({
        clock: components.clock,
        state,
        limit: retention.bytes,
        holders: () => this.consumers.holders()
      }),
      reading: new Limiter(MAX_READING),
      budgets: {
        backlogs: new MemoryBudget(queueBytes),
        replies: new MemoryBudget(queueBytes),
        holds: new MemoryBudget(HOLD_BYTES)
      },
      checkLeading,
      logTime: () => logClock.now(state.table.log.time),
      extend: (age) => logClock.extend(age),
      refusal: (bytes, owned) => proposer.refusal(state, bytes, owned),
      reserveLeft: () => proposer.disks.reserveLeft(state),
      letterRoom: () => proposer.disks.maxInTable,
      commit: (...sections) => proposer.commit(sections),
      addLetter: (...letter) => this.letters.add(...letter),
      confirm,
      checkReader: (peer, pattern) => {
        validatePattern(pattern)
        if (components.admission.reads(peer, pattern)) return
        throw new MeshError(
          'ERR_FORBIDDEN',
          `The voters' access rules do not allow ${peer} to subscribe to "${pattern}".`
        )
      }
    })
    this.#proposer = proposer
    this.#intake = new Intake(term)
    this.letters = new GroupLetters(term, this.#intake)
    this.#reads = new LogReads(term, logClock)
    this.#evictor = new Evictor(term, proposer)
    this.consumers = new Consumers(term)
    state.table.onStored = (batches) => {
      this.#reads.stored(batches)
      term.fullLog.stored(batches)
      // The page is added after the table has changed.
      queueMicrotask(() => {
        this.consumers.stored()
        this.#evictor.check()
      })
    }
    this.#tick()
  }

  async serve(peer: string, call: Call, body: Uint8Array, isWanted: () => boolean): Promise<unknown> {
    if (
      ((call.op === 'publish' || call.op === 'save') && this.#proposer.full) ||
      (call.op === 'publish' && this.#evictor.isBehind)
    )
      throw new MeshError('ERR_OVERLOADED', 'The leader of the replicated topics has too many uncommitted changes.')
    switch (call.op) {
      case 'publish':
        return this.#intake.publish(
          { publisher: peer, session: call.session, serial: call.serial, queues: call.queues },
          body
        )
      case 'replay':
        if (!this.#term.isMember(peer))
          throw new MeshError('ERR_FORBIDDEN', `${peer} is not a member of the control plane.`)
        return this.#intake.publish(
          { publisher: call.publisher, session: call.session, serial: 1, queue: call.queue },
          body
        )
      case 'letters':
        return this.letters.list(peer, call)
      case 'letter':
        return this.letters.keep(await this.consumers.heldBy(peer, call), call)
      case 'settle':
        return this.letters.settle(peer, call)
      case 'locate':
        return this.#reads.locate(call)
      case 'fetch':
        return this.#reads.fetch(peer, call)
      case 'watch':
        return call.after === undefined ? this.#reads.watch(peer, body) : this.#reads.watchEnd(call.after, call.run)
      case 'hold':
        return this.consumers.hold(peer, call, isWanted)
      case 'save':
        return this.consumers.save(peer, call, body)
      case 'pull':
        return this.consumers.pull(peer, call, isWanted)
      case 'report':
        return this.consumers.report(peer, call, body)
      case 'renew':
        return this.consumers.renew(peer, call, isWanted)
      case 'release':
        return this.consumers.release(peer, call)
      case 'positions':
        return this.consumers.reports.page(peer, call.after)
      case 'declare':
        return this.consumers.declare(peer, call)
      case 'delete':
        return this.consumers.delete(peer, call)
      default:
        throw new MeshError('ERR_UNSUPPORTED', `The leader has no operation "${call.op}".`)
    }
  }

  /** Replicas never read their clocks, so a command must tell them that a publication is old enough. */
  #tick(): void {
    const { clock, state, logTime } = this.#term
    const time = logTime()
    this.consumers.tick()
    this.#evictor.check()
    if (time - state.table.log.oldestTime >= this.#proposer.age && clock.monotonic() >= this.#evictAt) {
      this.#evictAt = clock.monotonic() + EVICTION_MS
      this.#proposer.tick().catch(() => {})
    }
    this.#timer = clock.after(TICK_MS, () => this.#tick())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#term.state.table.onStored = undefined
    this.#reads.stop()
    this.consumers.stop()
  }
}
