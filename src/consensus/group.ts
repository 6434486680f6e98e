/** The group objects that `node.consensus()` returns. */

import { cloneData } from '../../protocols/envelope/values/clone.ts'
import { MeshError } from '../../protocols/errors.ts'
import { invalidOption } from '../base/core/option-errors.ts'
import { atMost, withDeadline } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'
import { currentRun } from '../messaging/trace-context.ts'
import type { WaitOptions } from '../messaging/types.ts'
import type { GroupClient } from './client/group-client.ts'
import type { ProposalReply } from './client/types.ts'
import { MACHINE } from './core/state/replicated-state.ts'
import { Candidacy, type Candidate } from './election.ts'
import type { KnownMembers } from './known-members.ts'
import { acquire, type LockLease, QUORUM_REMEDY, toLockTimeout, tryAcquire } from './lock-lease.ts'
import { changeMembers, type MemberChange, type MemberChangeResult } from './member-change.ts'
import {
  attemptOf,
  checkKey,
  checkName,
  checkObject,
  lockOf,
  membersOf,
  peerOf,
  readOf,
  waitOf,
  watchOf
} from './options.ts'
import type { Replica } from './replica/replica.ts'
import type {
  ConsensusGroup,
  ConsensusLock,
  ConsensusStatus,
  Election,
  ElectionAgent,
  KeyValueGroup,
  LockOptions,
  MachineGroup,
  ProposeResult,
  ReadOptions,
  WatchedCommand,
  WatchedValue,
  WatchOptions,
  WatchSnapshot
} from './types.ts'
import { toWatchedCommand, toWatchedValue, valuesOf, watch } from './watch.ts'

export interface GroupComponents {
  readonly name: string
  readonly self: string
  readonly client: GroupClient
  readonly replica: Replica
  readonly knownMembers: KnownMembers
  readonly clock: Clock
  nonce(): string
  /** Throws `ERR_FORBIDDEN` if local rules deny the action. Checking here makes the result independent of who leads. */
  allow(action: 'propose' | 'read' | 'lock' | 'admin'): void
  /** Throws `ERR_CONFIG` unless the agent is on this node. */
  onAgentClosed(agent: ElectionAgent, closed: () => void): () => void
}

/** A lock, a wait for one or a candidacy. The node releases it on shutdown, after aborting any `lost` signal. */
interface Held {
  release(timeout: number): Promise<void>
}

/** The operations that do not depend on the state machine. */
export abstract class Group implements ConsensusGroup {
  readonly name: string
  /** Internal. */
  readonly parts: GroupComponents
  /** Released when the node stops. */
  readonly #held = new Set<Held>()
  /** Withdrawals from the queues of locks. An entry that stayed would be granted the lock for a whole TTL. */
  readonly #leaving = new Set<Promise<unknown>>()
  #isStopping = false

  constructor(components: GroupComponents) {
    this.name = components.name
    this.parts = components
  }

  async lock(name: string, options: LockOptions = {}): Promise<ConsensusLock> {
    checkName(name)
    const { wait, ttl, queues } = attemptOf(options)
    const { client, clock, nonce } = this.parts
    this.parts.allow('lock')
    this.#checkRunning()
    const stopping = new AbortController()
    const signal = wait.signal === undefined ? stopping.signal : AbortSignal.any([wait.signal, stopping.signal])
    const { timeout } = wait
    // The deadline usually interrupts a call to the group, so only an earlier answer shows that the lock is held.
    let queuedUntil = Number.NEGATIVE_INFINITY
    const acquiring = {
      client,
      clock,
      name: `lock ${name}`,
      waiter: nonce(),
      ttl,
      signal,
      timeout,
      onLeave: this.#onLeave,
      onQueued: () => {
        queuedUntil = clock.monotonic() + ttl
      }
    }
    const acquired = queues ? acquire(acquiring) : tryAcquire(acquiring)
    const pending: Held = {
      release: async (timeout) => {
        stopping.abort()
        await (await acquired)?.release({ timeout })
      }
    }
    this.#held.add(pending)
    let lease: LockLease | undefined
    try {
      lease = await acquired
    } catch (error) {
      this.#checkRunning()
      // A caller that only tries the lock must not take a missing quorum for another holder.
      throw queues ? toLockTimeout(error, name, clock.monotonic() < queuedUntil) : error
    } finally {
      this.#held.delete(pending)
    }
    this.#checkRunning()
    if (lease !== undefined) return this.#lock(name, lease)
    throw new MeshError('ERR_LOCK_TIMEOUT', `Lock "${name}" has another holder.`, { details: { name } })
  }

  #checkRunning(): void {
    if (this.#isStopping) throw stoppedError()
  }

  readonly #onLeave = (left: Promise<unknown>): void => {
    this.#leaving.add(left)
    void left.then(() => this.#leaving.delete(left))
  }

  #lock(name: string, holding: LockLease): ConsensusLock {
    const all = this.#held
    const held: Held = {
      release: (timeout) => {
        holding.giveUp(new MeshError('ERR_STOPPED', 'the node is stopped', { details: { name } }))
        return lock.release({ timeout })
      }
    }
    const lock = {
      name,
      token: holding.token,
      lost: holding.lost,
      release: async (options: WaitOptions = {}) => {
        forget()
        try {
          await holding.release(waitOf(options, 'release'))
        } catch (error) {
          throw toLockTimeout(error, name)
        }
      },
      // If this fails, the lock expires.
      [Symbol.asyncDispose]: () => lock.release().catch(() => {})
    }
    const job = currentRun()?.job
    const forget = (): void => {
      if (all.delete(held) && job !== undefined) job.stakes--
    }
    all.add(held)
    if (job !== undefined) job.stakes++
    // A handler whose job has moved never reaches its own release, and the next attempt needs the lock.
    job?.stranded.catch(async (reason: MeshError) => {
      if (!all.has(held)) return
      holding.giveUp(reason)
      await lock[Symbol.asyncDispose]()
    })
    holding.lost.addEventListener('abort', forget, { once: true })
    return lock
  }

  async elect(name: string, agent: ElectionAgent, options: Omit<LockOptions, 'wait'> = {}): Promise<Election> {
    checkName(name)
    const { wait, ttl } = lockOf(options, 'elect')
    if (typeof agent !== 'object' || agent === null || typeof agent.name !== 'string') {
      throw invalidOption('agent', 'an agent of this node')
    }
    this.parts.allow('lock')
    this.#checkRunning()
    const { self: peer, client, clock, nonce, onAgentClosed } = this.parts
    const held: Held = { release: (timeout) => candidacy.resign({ timeout }) }
    const candidate: Candidate = {
      client,
      clock,
      nonce,
      peer,
      ttl,
      name: `election ${name}`,
      agent: agent.name,
      onLeave: this.#onLeave,
      onClosed: (closed) => {
        const leave = onAgentClosed(agent, closed)
        return () => {
          leave()
          this.#held.delete(held)
        }
      }
    }
    const candidacy = new Candidacy(candidate)
    this.#held.add(held)
    try {
      const late = (): MeshError =>
        new MeshError(
          'ERR_NO_QUORUM',
          `Election "${name}" found no leader within ${wait.timeout} ms. ${QUORUM_REMEDY}`,
          { details: { name } }
        )
      await withDeadline(candidacy.known, clock, wait, late)
    } catch (error) {
      void candidacy.resign().catch(() => {})
      throw error
    }
    return candidacy
  }

  async changeVoters(
    voters: Parameters<ConsensusGroup['changeVoters']>[0],
    options: Parameters<ConsensusGroup['changeVoters']>[1] = {}
  ): Promise<void> {
    checkObject(options)
    const { learners = [], ...wait } = options
    const members = membersOf(voters, learners)
    this.parts.allow('admin')
    await this.parts.client.change(members.voters, members.learners, waitOf(wait, 'changeVoters'))
  }

  /** Internal. Used by `phoenix consensus add`, `remove` and `replace`. */
  async changeMembers(change: MemberChange, options: WaitOptions): Promise<MemberChangeResult> {
    this.parts.allow('admin')
    return changeMembers(this, this.parts, change, waitOf(options, 'changeMembers'))
  }

  status(): ConsensusStatus {
    const { recovery } = this.parts.client
    return { ...this.#raftStatus(), ...(recovery && { recovery }) }
  }

  #raftStatus(): ConsensusStatus {
    const { replica, client } = this.parts
    if (!client.isMember) {
      const { term, leader, seen } = client
      const { voters, learners } = client.members
      const ended = replica.ended && { code: replica.ended.code, message: replica.ended.message }
      return { role: 'client', term, leader, commit: seen, applied: seen, voters, learners, ended, progress: [] }
    }
    return statusOfMember(replica)
  }

  async transferLeadership(to?: Parameters<ConsensusGroup['transferLeadership']>[0], options: WaitOptions = {}) {
    const successor = to === undefined ? undefined : peerOf('to', to)
    this.parts.allow('admin')
    const { replica } = this.parts
    const former = replica.status().leader
    try {
      await this.parts.client.transfer(successor, waitOf(options, 'transferLeadership'))
    } catch (error) {
      if (!(error instanceof MeshError) || error.code !== 'ERR_CONFIG' || error.details !== undefined) throw error
      // A member that learns of the successor before the former leader has replied repeats the call there.
      const { leader } = replica.status()
      if (former !== undefined && former !== leader && leader !== undefined && leader === successor) return
      throw invalidOption('to', 'a voter other than the leader')
    }
  }

  async snapshot(options: WaitOptions = {}): Promise<{ index: number; term: number }> {
    this.parts.allow('admin')
    return this.parts.client.snapshot(waitOf(options, 'snapshot'))
  }

  /** Internal. Releases this node's locks and candidacies, so that waiters need not wait for them to expire. */
  async releaseLeases(timeout: number): Promise<void> {
    this.#isStopping = true
    const released = Promise.allSettled([...this.#held].map((held) => held.release(timeout)))
    await atMost(
      released.then(() => Promise.all(this.#leaving)),
      this.parts.clock,
      timeout
    )
  }
}

export class KeyValues extends Group implements KeyValueGroup {
  async propose(key: string, value: unknown, options: WaitOptions = {}): Promise<ProposeResult<undefined>> {
    checkKey(key)
    this.parts.allow('propose')
    const asked = await this.parts.client.propose(MACHINE, { put: key, value }, waitOf(options, 'propose'))
    return { ...proposedOf(asked), result: undefined }
  }

  /** Not async, which saves three microtasks per read. */
  read(key: string, options: ReadOptions = {}): Promise<unknown> {
    try {
      checkKey(key)
      const { wait, consistency } = readOf(options)
      this.parts.allow('read')
      return this.parts.client.read(MACHINE, { get: key }, consistency, wait)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async compareAndSet(key: string, expected: unknown, value: unknown, options: WaitOptions = {}): Promise<boolean> {
    checkKey(key)
    this.parts.allow('propose')
    const command = { compare: key, expected, value }
    return (await this.parts.client.propose(MACHINE, command, waitOf(options, 'compareAndSet'))).value === true
  }

  watch(options: WatchOptions = {}): AsyncIterableIterator<WatchedValue | WatchSnapshot<ReadonlyMap<string, unknown>>> {
    const { client } = this.parts
    this.parts.allow('read')
    return watch<WatchedValue, ReadonlyMap<string, unknown>>({
      client,
      ...watchOf(options),
      shown: toWatchedValue,
      state: valuesOf
    })
  }
}

export class OwnMachine extends Group implements MachineGroup {
  async propose(command: unknown, options: WaitOptions = {}): Promise<ProposeResult> {
    this.parts.allow('propose')
    return proposedOf(await this.parts.client.propose(MACHINE, command, waitOf(options, 'propose')))
  }

  async read(question: unknown, options: ReadOptions = {}): Promise<unknown> {
    const { wait, consistency } = readOf(options)
    this.parts.allow('read')
    // Copy the query, because a local machine would otherwise share it with the caller.
    return this.parts.client.read(MACHINE, cloneData(question), consistency, wait)
  }

  watch(options: WatchOptions = {}): AsyncIterableIterator<WatchedCommand | WatchSnapshot> {
    const { client } = this.parts
    this.parts.allow('read')
    return watch<WatchedCommand, unknown>({
      client,
      ...watchOf(options),
      shown: toWatchedCommand,
      state: (state) => state
    })
  }
}

function proposedOf({ id, index, term, value }: ProposalReply): ProposeResult {
  return { id, index, term, result: value }
}

export function statusOfMember(replica: Replica): ConsensusStatus {
  const { role, term, leader, commit, applied, configuration, followers } = replica.status()
  const { voters, learners } = configuration
  return {
    role: role === 'pre-candidate' ? 'candidate' : role,
    term,
    leader,
    commit,
    applied,
    voters,
    learners,
    ended: undefined,
    progress: followers.map(({ peer, state, match }) => ({ peer, state, match }))
  }
}
