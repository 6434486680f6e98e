/** Raft membership configurations and the two steps of joint consensus. */

import type { Configuration } from './types.ts'

/** The membership that a change leads to. */
export interface TargetConfiguration {
  readonly voters: readonly string[]
  /** Members that replicate the log but do not vote (thesis 4.2.1). */
  readonly learners: readonly string[]
}

export function isVoter({ voters, outgoing }: Configuration, id: string): boolean {
  return voters.includes(id) || outgoing.includes(id)
}

export function isMember(configuration: Configuration, id: string): boolean {
  return isVoter(configuration, id) || configuration.learners.includes(id)
}

export function isJoint({ outgoing }: Configuration): boolean {
  return outgoing.length > 0
}

/** Whether there are exactly two voters, so that every quorum has both. */
export function isPair(configuration: Configuration): boolean {
  return configuration.voters.length === 2 && !isJoint(configuration)
}

/** All voters and learners, without duplicates. */
export function members({ voters, outgoing, learners }: Configuration): string[] {
  return [...new Set([...voters, ...outgoing, ...learners])]
}

/**
 * Returns the joint configuration, or the target itself if the voters are unchanged (thesis 4.3). Returns undefined if
 * the target has no voters or lists a member twice.
 */
export function enterJoint(
  current: Configuration,
  { voters, learners }: TargetConfiguration
): Configuration | undefined {
  const allMembers = [...voters, ...learners]
  if (voters.length === 0 || new Set(allMembers).size !== allMembers.length) return undefined
  const same = voters.length === current.voters.length && voters.every((id) => current.voters.includes(id))
  return { voters, outgoing: same ? [] : current.voters, learners }
}

/** Drops the outgoing voters. */
export function leaveJoint({ voters, learners }: Configuration): Configuration {
  return { voters, outgoing: [], learners }
}

export function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((peer) => b.includes(peer))
}
