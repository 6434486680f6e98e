/** Adds, removes or replaces one member of a group, for `phoenix consensus`. */

import { MeshError } from '../../protocols/errors.ts'
import { sleep } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import { isPeer } from '../network/dialing/dialer.ts'
import type { GroupClient } from './client/group-client.ts'
import type { KnownMembers } from './known-members.ts'
import type { Wait } from './options.ts'
import type { ConsensusGroup } from './types.ts'

/** With both fields, one joint change replaces the member. */
export interface MemberChange {
  readonly add?: string | undefined
  readonly remove?: string | undefined
}

interface Members {
  readonly voters: readonly string[]
  readonly learners: readonly string[]
}

export interface MemberChangeResult extends Members {
  /** False if the group already had the requested members. */
  readonly changed: boolean
}

/** Held from reading the members until the new list is committed, so that two operators do not undo each other. */
const LOCK = 'phoenix.members'
/** A group that has no leader for this long is reported, whatever time is allowed for the state transfer. */
const LEADER_TIMEOUT_MS = 10_000
const RELEASE_TIMEOUT_MS = 2_000
const CONFLICT_RETRY_MS = 250

/**
 * Applies `change` to the leader's current members, and waits for an earlier change that is still in progress. It can
 * be repeated after any failure. The leader makes a new voter catch up first, and refuses voters without a live
 * majority.
 */
export async function changeMembers(
  group: ConsensusGroup,
  { client, clock, knownMembers }: { client: GroupClient; clock: Clock; knownMembers: KnownMembers },
  change: MemberChange,
  { signal, timeout }: Wait
): Promise<MemberChangeResult> {
  const { name } = group
  checkChange(change)
  const deadline = clock.monotonic() + timeout
  const wait = (): Wait => ({ signal, timeout: Math.max(1, Math.ceil(deadline - clock.monotonic())) })
  const plan = (): Members => targetOf(name, client.members, change, (peer) => knownMembers.has(peer))

  await client.refresh({ signal, timeout: Math.min(timeout, LEADER_TIMEOUT_MS) }).catch((error: unknown) => {
    throw isTimeout(error) ? noLeaderError(name, error) : error
  })
  const before = client.members
  const changed = !isSame(before, plan())
  try {
    await using _lock = await lockMembers(group, wait())
    for (;;) {
      await client.refresh(wait())
      const target = plan()
      if (change.remove !== undefined) knownMembers.add([change.remove])
      try {
        // A list that already matches is committed too, because it may be that of an unfinished change.
        await client.change(target.voters, target.learners, wait())
        return { voters: target.voters, learners: target.learners, changed }
      } catch (error) {
        if (codeOf(error) !== 'ERR_CONFLICT' || clock.monotonic() >= deadline) throw error
      }
      await sleep(clock, CONFLICT_RETRY_MS)
    }
  } catch (error) {
    throw withAdvice(error, name, change, before, timeout)
  }
}

function checkChange({ add, remove }: MemberChange): void {
  for (const peer of [remove, add]) {
    if (peer !== undefined && !isPeer(peer))
      throw refusal(`"${peer}" is not a peer ID. Copy it from phoenix peers or phoenix consensus members.`)
  }
  if (add === remove) throw refusal(`A voter cannot replace itself (${add}). Name the peer ID of another node.`)
}

function targetOf(group: string, now: Members, change: MemberChange, wasMember: (peer: string) => boolean): Members {
  const { add, remove } = change
  if (remove !== undefined && !now.voters.includes(remove) && !now.learners.includes(remove) && !wasMember(remove)) {
    const advice = `Check the peer ID. The voters are ${now.voters.join(', ')}.`
    throw refusal(`${remove} is not a member of "${group}", and this node has not seen it as one. ${advice}`)
  }
  const voters = now.voters.filter((peer) => peer !== remove)
  if (add !== undefined && !voters.includes(add)) voters.push(add)
  if (voters.length === 0)
    throw refusal(`${remove} is the last voter of "${group}". Add another first, or use phoenix consensus replace.`)
  return { voters, learners: now.learners.filter((peer) => peer !== remove && peer !== add) }
}

/** Goes on without the lock if the access rules allow `admin` but not `lock`. */
async function lockMembers(group: ConsensusGroup, wait: Wait): Promise<AsyncDisposable | undefined> {
  try {
    const lock = await group.lock(LOCK, wait)
    // If the release fails, the lock expires.
    return { [Symbol.asyncDispose]: () => lock.release({ timeout: RELEASE_TIMEOUT_MS }).catch(() => {}) }
  } catch (error) {
    if (codeOf(error) === 'ERR_FORBIDDEN') return undefined
    throw error
  }
}

function withAdvice(cause: unknown, group: string, { add }: MemberChange, before: Members, timeout: number): unknown {
  const options = { cause, details: { group } }
  if (isTimeout(cause) || codeOf(cause) === 'ERR_CONFLICT') {
    const message =
      `The change of "${group}" did not finish within ${timeout} ms, and may still complete. ` +
      'Run the same command again, with a longer --timeout if a new voter has much to catch up on.'
    return new MeshError('ERR_TIMEOUT', message, options)
  }
  if (codeOf(cause) !== 'ERR_PEER_UNREACHABLE') return cause
  // A leader on another node returns only a code and a message.
  const { message } = cause as MeshError
  const unchanged = `The voters of "${group}" are unchanged because`
  if (add !== undefined && !before.voters.includes(add) && message.includes(add)) {
    const advice =
      'Check that phoenix peers lists this peer ID, and that the node has opened the group ' +
      '(with --expect-voters or --voter for the control plane, or with node.consensus()).'
    return new MeshError('ERR_PEER_UNREACHABLE', `${unchanged} ${add} does not answer. ${advice}`, options)
  }
  const advice = 'The new voters would have no live majority. Restart, remove or replace the silent voter first.'
  return new MeshError('ERR_PEER_UNREACHABLE', `${message}. ${advice}`, options)
}

function noLeaderError(group: string, cause: unknown): MeshError {
  const message =
    `This node reaches no leader of "${group}", so nothing was changed. A change needs a majority of the current ` +
    'voters. Start the missing ones, or use phoenix consensus recover if they are lost for good.'
  return new MeshError('ERR_NO_QUORUM', message, { cause, details: { group } })
}

function refusal(message: string): MeshError {
  return new MeshError('ERR_CONFIG', message, { details: { key: 'peerId' } })
}

function isSame(a: Members, b: Members): boolean {
  return a.voters.join() === b.voters.join() && a.learners.join() === b.learners.join()
}

function isTimeout(error: unknown): boolean {
  return ['ERR_NO_QUORUM', 'ERR_TIMEOUT', 'ERR_LOCK_TIMEOUT'].includes(codeOf(error) ?? '')
}

function codeOf(error: unknown): string | undefined {
  return error instanceof MeshError ? error.code : undefined
}
