/** Validates the arguments of `node.consensus()` and of group methods. */

import { MAX_GROUP_BYTES, MAX_MEMBERS } from '../../protocols/raft/constants.ts'
import { invalidOption, unknownOption } from '../base/core/option-errors.ts'
import { checkWait, isCount } from '../messaging/options/options.ts'
import type { WaitOptions } from '../messaging/types.ts'
import { isPeer } from '../network/dialing/dialer.ts'
import type { Consistency } from './client/types.ts'
import { keyValue } from './core/state/key-value.ts'
import type { StateMachine } from './core/state/types.ts'
import type { ConsensusOptions, LockOptions, ReadOptions, WatchOptions } from './types.ts'

/** About three elections. */
export const DEFAULT_TIMEOUT_MS = 5_000
const DEFAULT_TTL_MS = 10_000
const MIN_TTL_MS = 100
const MAX_TTL_MS = 86_400_000
/** For the names of locks and elections. */
const MAX_NAME_BYTES = 255

export interface GroupSettings {
  readonly voters: readonly string[]
  readonly learners: readonly string[]
  readonly machine: StateMachine
}

/** Throws `ERR_CONFIG` naming the invalid option. */
export function settingsOf(group: unknown, options: ConsensusOptions): GroupSettings {
  if (!isName(group, MAX_GROUP_BYTES)) throw invalidOption('group', `a string of 1 to ${MAX_GROUP_BYTES} bytes`)
  checkObject(options)
  const { voters, learners = [], machine = keyValue(), signal, timeout, ...unknown } = options
  checkWait({ signal, timeout })
  refuseOthers(unknown, 'consensus')
  checkMachine(machine)
  return { ...membersOf(voters, learners), machine }
}

export function membersOf(
  voters: readonly unknown[],
  learners: readonly unknown[]
): { voters: string[]; learners: string[] } {
  const members = { voters: peersOf('voters', voters, 1), learners: peersOf('learners', learners, 0) }
  if (members.learners.some((peer) => members.voters.includes(peer)))
    throw invalidOption('learners', 'distinct from the voters')
  return members
}

function peersOf(key: string, peers: unknown, min: number): string[] {
  if (!Array.isArray(peers) || peers.length < min || peers.length > MAX_MEMBERS) {
    throw invalidOption(key, `a list of ${min} to ${MAX_MEMBERS} PeerIds`)
  }
  const texts = peers.map((peer, i) => peerOf(`${key}[${i}]`, peer))
  if (new Set(texts).size < texts.length) throw invalidOption(key, 'different PeerIds')
  return texts
}

export function peerOf(key: string, peer: unknown): string {
  const text = typeof peer === 'object' && peer !== null ? String(peer) : peer
  if (typeof text !== 'string' || !isPeer(text)) throw invalidOption(key, 'a PeerId or its string form')
  return text
}

function checkMachine(machine: unknown): void {
  const methods = ['apply', 'query', 'snapshot', 'restore'] as const
  const given = machine as Partial<StateMachine> | null
  if (typeof given !== 'object' || given === null || methods.some((name) => typeof given[name] !== 'function')) {
    throw invalidOption('machine', `an object with ${methods.join(', ')}`)
  }
}

export type Wait = WaitOptions & { timeout: number; followsProgress?: boolean }

/** Validates `signal` and `timeout`, and applies the default timeout. */
export function waitOf(options: WaitOptions, call: string): Wait {
  checkObject(options)
  const { signal, timeout = DEFAULT_TIMEOUT_MS, ...unknown } = options
  refuseOthers(unknown, call)
  checkWait({ signal, timeout })
  return { signal, timeout, followsProgress: options.timeout === undefined }
}

export function readOf(options: ReadOptions): { wait: Wait; consistency: Consistency } {
  checkObject(options)
  const { consistency = 'strong', ...wait } = options
  if (consistency !== 'strong' && consistency !== 'session' && consistency !== 'eventual') {
    throw invalidOption('consistency', `'strong', 'session' or 'eventual'`)
  }
  return { wait: waitOf(wait, 'read'), consistency }
}

export function lockOf(options: LockOptions, call: string): { wait: Wait; ttl: number } {
  checkObject(options)
  const { ttl = DEFAULT_TTL_MS, ...wait } = options
  if (!Number.isSafeInteger(ttl) || ttl < MIN_TTL_MS || ttl > MAX_TTL_MS) {
    throw invalidOption('ttl', `an integer from ${MIN_TTL_MS} to ${MAX_TTL_MS} (ms)`)
  }
  return { wait: waitOf(wait, call), ttl }
}

/** A `timeout` of 0 leaves no time to ask the group, so it stands for `wait: false`. */
export function attemptOf(options: LockOptions): { wait: Wait; ttl: number; queues: boolean } {
  checkObject(options)
  const { wait = true, timeout, ...rest } = options
  if (typeof wait !== 'boolean') throw invalidOption('wait', 'true or false')
  return { ...lockOf({ ...rest, timeout: timeout === 0 ? undefined : timeout }, 'lock'), queues: wait && timeout !== 0 }
}

export function watchOf(options: WatchOptions): { from: number | undefined; signal: AbortSignal | undefined } {
  checkObject(options)
  const { from, signal, ...unknown } = options
  refuseOthers(unknown, 'watch')
  checkWait({ signal })
  if (from !== undefined && !isCount(from)) throw invalidOption('from', 'a log index (a non-negative integer)')
  return { from, signal }
}

export function checkName(name: unknown): asserts name is string {
  if (!isName(name, MAX_NAME_BYTES)) throw invalidOption('name', `a string of 1 to ${MAX_NAME_BYTES} bytes`)
}

export function checkKey(key: unknown): asserts key is string {
  if (typeof key !== 'string' || !key.isWellFormed()) throw invalidOption('key', 'a string')
}

function isName(value: unknown, limit: number): value is string {
  return typeof value === 'string' && value !== '' && value.isWellFormed() && Buffer.byteLength(value) <= limit
}

export function checkObject(options: unknown): void {
  if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object')
}

function refuseOthers(unknown: object, call: string): void {
  for (const [key, value] of Object.entries(unknown)) {
    if (value !== undefined) throw unknownOption(call, key)
  }
}
