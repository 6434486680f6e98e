/** Names of total-order sequences and their hold-back queues. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { Extra } from '../../../protocols/envelope/header/outgoing.ts'

/** The membership key announced by nodes that have opened the group. */
export function groupEntry(group: string): string {
  return `group/${group}`
}

/** A publication's sequence is named after its key or, without one, its topic. */
export function publicationSequence(topic: string, key: string | undefined): string {
  return key === undefined ? `topic\n${topic}` : `key\n${key}`
}

/** Returns undefined for a keyed sequence, which may span topics. */
export function topicOf(sequence: string): string | undefined {
  return sequence.startsWith('topic\n') ? sequence.slice(6) : undefined
}

export function isPublication(sequence: string): boolean {
  return sequence.startsWith('topic\n') || sequence.startsWith('key\n')
}

/** Strips the prefix from a publication sequence's name. */
export function keyOf(sequence: string): string {
  return sequence.slice(sequence.indexOf('\n') + 1)
}

/** The sequence for a target and key. Messages to all instances of a name share a separate one. */
export function messageSequence({ routing }: AttributeSet, { key, series }: Extra): string {
  const { target = '', peer = '', instance = '' } = routing ?? {}
  return JSON.stringify(series === 'all' ? ['all', target, key] : [target, peer, instance, key])
}

/** The receiver's queue key. Each instance has its own queue, even for a shared sequence. */
export function queueKeyOf({ guarantee, routing }: AttributeSet, { key, series }: Extra): string {
  const { target = '', peer = '', instance = '' } = routing ?? {}
  return JSON.stringify([guarantee?.group ?? '', target, key ?? '', peer, instance, series])
}

export function parseQueueKey(line: string): { group: string; agent: string; key: string } {
  const [group, agent, key] = JSON.parse(line) as [string, string, string]
  return { group, agent, key }
}
