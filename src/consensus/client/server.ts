/** Authorizes and executes client calls on this node's replicas. */

import { POLL } from '../../../protocols/consensus/constants.ts'
import type { Answer, Call, CallBody, GroupProgress } from '../../../protocols/consensus/messages.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError, toRemoteShape } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import { members } from '../core/raft/configuration.ts'
import { refusalOf } from '../replica/errors.ts'
import type { Replica } from '../replica/replica.ts'
import { LeaderReads, type Reader, respond } from './leader-reads.ts'
import type { LeaseExpirer } from './lease-expirer.ts'
import { LongPolls, type Waiter } from './long-polls.ts'

/** A remote or local client. */
export interface Requester {
  readonly peer: string
  /** Its response queue is full, so calls with potentially large results must be retried. */
  readonly full: boolean
  answer(answer: Answer): void
  /** The cancel functions of its long polls, by call ID. */
  readonly open: Map<number, () => void>
}

interface ServedGroup {
  readonly name: string
  readonly replica: Replica
  readonly polls: LongPolls
  readonly reads: LeaderReads
  readonly leases: LeaseExpirer | undefined
}

type Refusal = (peer: string, group: string, call: Call) => MeshError | undefined

export class ConsensusServer {
  readonly #clock: Clock
  readonly #self: string
  readonly #refusal: Refusal
  readonly #groups = new Map<string, ServedGroup>()

  constructor(self: string, clock: Clock, refusal: Refusal = () => undefined) {
    this.#refusal = refusal
    this.#self = self
    this.#clock = clock
  }

  /** `wire` is the name by which calls address the group. */
  open(name: string, replica: Replica, wire = name, leases?: LeaseExpirer): void {
    this.#groups.set(wire, {
      name,
      replica,
      leases,
      polls: new LongPolls(replica, this.#clock),
      reads: new LeaderReads(replica, this.#clock)
    })
  }

  stop(): void {
    for (const { polls } of this.#groups.values()) polls.stop()
    this.#groups.clear()
  }

  progressOf(wire: string): GroupProgress | undefined {
    return this.#groups.get(wire)?.replica.progress
  }

  take(wire: string, call: Call, asker: Requester): void {
    const served = this.#groups.get(wire)
    if (served === undefined) {
      asker.answer(failure(call.id, new MeshError('ERR_NO_CONSENSUS', `${this.#self} has no group ${wire}`), undefined))
      return
    }
    const { name, replica } = served
    const refused = (): MeshError | undefined =>
      asker.peer === this.#self ? undefined : this.#refusal(asker.peer, name, call)
    const refusal = refused()
    if (refusal !== undefined) {
      asker.answer(failure(call.id, refusal, undefined))
      return
    }
    if (replica.recovery === 'fenced' || replica.ended !== undefined) {
      asker.answer(failure(call.id, replica.ended ?? refusalOf('not-leader', name, undefined), replica))
      return
    }
    const seen = indexSeenBy(call)
    if (seen > replica.applied) replica.clientSaw(seen, asker.peer)
    this.#dispatch(served, call, asker, refused)
  }

  #dispatch(served: ServedGroup, call: Call, asker: Requester, refused: () => MeshError | undefined): void {
    const { replica, polls } = served
    if (call.op === 'await') polls.await(call, waiterOf(call.id, asker, replica, refused))
    else if (call.op === 'follow') polls.follow(call, waiterOf(call.id, asker, replica, refused))
    else if (call.op === 'read') this.#read(served, call, readerOf(call.id, asker, replica))
    else
      this.#serve(served, call, asker.peer).then(
        (done) => asker.answer({ id: call.id, ...done, rest: 0 }),
        (error) => asker.answer(failure(call.id, error, replica))
      )
  }

  #read({ replica, reads }: ServedGroup, call: Extract<CallBody, { op: 'read' }>, reader: Reader): void {
    if (call.least === undefined) reads.add(call, reader)
    else if (call.least <= replica.applied) respond(replica, call, reader)
    else
      replica.reached(call.least, { timeout: POLL }).then(
        () => respond(replica, call, reader),
        (error) => reader.failed(error)
      )
  }

  async #serve(
    { replica, leases }: ServedGroup,
    call: Exclude<CallBody, { op: 'await' | 'follow' | 'read' }>,
    peer: string
  ): Promise<{ index: number; term: number; value: Uint8Array }> {
    switch (call.op) {
      case 'propose': {
        const renewal = leases?.delayedRenewal(call.command)
        if (renewal !== undefined && (await leases!.extend(renewal)))
          return { index: replica.applied, term: 0, value: pack([true, true]) }
        const { index, term, outcome } = await replica.propose(call.command)
        const value = outcome.ok ? [true, outcome.value] : [false, outcome.code, outcome.message]
        return { index, term, value: pack(value) }
      }
      case 'index': {
        const index = await replica.readIndex()
        // A removed member learns of its removal only here. Its replica would never reach the index.
        const { configuration } = replica.status()
        const { voters, learners } = configuration
        return { index, term: 0, value: members(configuration).includes(peer) ? NOTHING : pack([voters, learners]) }
      }
      case 'change':
        await replica.reconfigure({ voters: call.voters, learners: call.learners })
        return { index: 0, term: 0, value: NOTHING }
      case 'transfer':
        await replica.transfer(call.to, call.to === undefined ? 'resigned' : 'chosen')
        return { index: 0, term: 0, value: NOTHING }
      case 'snapshot': {
        const { index, term } = await replica.snapshot()
        return { index, term, value: NOTHING }
      }
    }
  }
}

const NOTHING = pack(undefined)

/** An index that the caller has seen committed. A watch proves nothing, because a program may start it at any index. */
function indexSeenBy(call: Call): number {
  if (call.op === 'read') return call.least ?? 0
  return call.op === 'follow' && call.part === 'sequences' ? call.from - 1 : 0
}

/** Checks `refused` again before responding, because the rules may change during a long poll. */
function waiterOf(id: number, asker: Requester, replica: Replica, refused: () => MeshError | undefined): Waiter {
  return {
    get full() {
      return asker.full
    },
    opened: (close) => void asker.open.set(id, close),
    done: (index, value) => {
      asker.open.delete(id)
      const refusal = refused()
      asker.answer(refusal ? failure(id, refusal, undefined) : { id, index, term: 0, value, rest: 0 })
    },
    failed: (error) => {
      asker.open.delete(id)
      asker.answer(failure(id, error, replica))
    }
  }
}

function readerOf(id: number, asker: Requester, replica: Replica): Reader {
  return {
    get full() {
      return asker.full
    },
    done: (index, value) => asker.answer({ id, index, term: 0, value, rest: 0 }),
    failed: (error) => asker.answer(failure(id, error, replica))
  }
}

/** This many UTF-16 code units always fit in `MAX_MESSAGE_BYTES`. */
const MAX_MESSAGE_LENGTH = 1_024

function failure(id: number, error: unknown, replica: Replica | undefined): Answer {
  const shape = toRemoteShape(error)
  // Report a failed replica as stopped, so that the client tries another.
  const code = replica?.ended === undefined ? shape.code : 'ERR_STOPPED'
  const { message } = shape
  const answer = { id, code: code.slice(0, 64), message: message.slice(0, MAX_MESSAGE_LENGTH).toWellFormed() }
  if (code !== 'ERR_NOT_LEADER' || replica === undefined) return { ...answer, leader: undefined, members: undefined }
  const { leader, configuration } = replica.status()
  return { ...answer, leader, members: members(configuration) }
}
