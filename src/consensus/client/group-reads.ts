/** Strong, session and eventual reads of one group. */

import type { Done } from '../../../protocols/consensus/messages.ts'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { cloneData } from '../../../protocols/envelope/values/clone.ts'
import { type MeshError, meshErrorOf, toRemoteShape } from '../../../protocols/errors.ts'
import { aborted } from '../../base/deadline.ts'
import type { Replica } from '../replica/replica.ts'
import { type GroupCalls, type GroupCallsComponents, replicaTimeout } from './group-calls.ts'
import type { PendingRequest } from './pending-request.ts'
import type { Consistency, Wait } from './types.ts'

/** How long a read waits for the local replica before it asks another. */
const LOCAL_WAIT_MS = 1_000

type Members = GroupCallsComponents['members']

/** Strong reads that share one read index. */
interface IndexRead {
  readonly ask: PendingRequest
  readonly done: Promise<Done>
  readers: number
}

/** A member reads its local replica, and a non-member a remote one. */
export class GroupReads {
  readonly #calls: GroupCalls
  readonly #replica: Replica
  /** Called with the current members if this node has been removed. */
  readonly #leftOut: (members: Members) => void
  /** The latest batch of strong reads. */
  #strong: IndexRead | undefined
  /** The highest applied index seen, which is the lower bound for session reads. */
  #seen = 0

  constructor(calls: GroupCalls, replica: Replica, leftOut: (members: Members) => void) {
    this.#calls = calls
    this.#replica = replica
    this.#leftOut = leftOut
  }

  get seen(): number {
    return this.#seen
  }

  saw(index: number): void {
    if (index > this.#seen) this.#seen = index
  }

  readRemote(part: string, question: unknown, consistency: Consistency, wait: Wait): Promise<unknown> {
    const calls = this.#calls
    const route = consistency === 'strong' ? calls.leader : calls.anyMember
    const least = consistency === 'strong' ? undefined : consistency === 'session' ? this.#seen : 0
    try {
      return calls.call(route, { op: 'read', least, part, question: pack(question) }, wait, this.#taken)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  readonly #taken = ({ index, value }: Done): unknown => {
    this.saw(index)
    return unpack(value)
  }

  async readLocal(part: string, question: unknown, consistency: Consistency, wait: Wait): Promise<unknown> {
    const { closed } = this.#calls
    if (closed !== undefined) throw closed
    if (wait.signal?.aborted) throw aborted(wait.signal)
    const reached = consistency === 'strong' ? await this.#reachedIndex(wait) : await this.#reached(consistency, wait)
    if (!reached) return this.readRemote(part, question, consistency, wait)
    this.saw(this.#replica.applied)
    return cloneData(this.#query(part, question))
  }

  /** Converts errors so that local and remote reads fail alike. */
  #query(part: string, question: unknown): unknown {
    try {
      return this.#replica.query(part, question)
    } catch (error) {
      const { code, message } = toRemoteShape(error)
      throw meshErrorOf(code, message)
    }
  }

  /** Resolves to whether the local replica reaches the leader's read index in time. */
  #reachedIndex(wait: Wait): Promise<boolean> {
    const pending = this.#calls.pending<boolean>(wait, this.#calls.noQuorum)
    if (pending.settled) return pending.promise
    try {
      const read = this.#readIndex()
      read.readers++
      pending.awaited = () => read.ask
      pending.onDropped = (reason) => {
        if (--read.readers === 0) this.#calls.drop(read.ask, reason)
      }
      pending.follow(read.done.then((done) => !this.isLeftOut(done) && this.#waitApplied(done.index)))
    } catch (error) {
      pending.reject(error)
    }
    return pending.promise
  }

  #reached(consistency: Consistency, wait: Wait): boolean | Promise<boolean> {
    if (consistency === 'eventual' || this.#replica.applied >= this.#seen) return true
    const pending = this.#calls.pending<boolean>(wait, replicaTimeout)
    if (!pending.settled) pending.follow(this.#waitApplied(this.#seen))
    return pending.promise
  }

  /** Waits only briefly, since the replica may be slow or partitioned. */
  #waitApplied(index: number): boolean | Promise<boolean> {
    if (this.#replica.applied >= index) return true
    return this.#replica.reached(index, { timeout: LOCAL_WAIT_MS }).then(
      () => true,
      (error: MeshError) => {
        if (error.code !== 'ERR_TIMEOUT') throw error
        return false
      }
    )
  }

  /** The response to `index` lists the members if the caller is not one. */
  isLeftOut({ value }: Done): boolean {
    const members = unpack(value) as readonly [string[], string[]] | undefined
    if (members === undefined) return false
    const [voters, learners] = members
    this.#leftOut({ voters, learners })
    return true
  }

  /** Reads share a request only until it is sent. A later read may need a newer index. */
  #readIndex(): IndexRead {
    const waiting = this.#strong
    if (waiting !== undefined && waiting.ask.attempts === 0 && !waiting.ask.settled) return waiting
    this.#strong = { ...this.#calls.ask(this.#calls.leader, { op: 'index' }), readers: 0 }
    return this.#strong
  }
}
