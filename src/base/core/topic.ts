/** Validates topics and patterns, and maps them to broadcast channels. */

import { MeshError } from '../../../protocols/errors.ts'
import { CHANNELS, MAX_TOPIC_LENGTH, MAX_TOPIC_TOKENS } from '../../../protocols/publish-subscribe/constants.ts'
import { fnv1a } from './hash.ts'

function tokens(text: string, what: 'topic' | 'pattern'): string[] {
  const refuse = (why: string) =>
    new MeshError('ERR_INVALID_TOPIC', `${what} ${JSON.stringify(String(text).slice(0, 64))} ${why}`, {
      details: { [what]: text }
    })
  if (typeof text !== 'string') throw refuse('is not a string')
  if (text.length === 0) throw refuse('is empty')
  if (text.length > MAX_TOPIC_LENGTH) throw refuse(`is longer than ${MAX_TOPIC_LENGTH} characters`)
  const list = text.split('.')
  if (list.length > MAX_TOPIC_TOKENS) throw refuse(`has more than ${MAX_TOPIC_TOKENS} tokens`)
  for (const [index, token] of list.entries()) {
    if (token === '') throw refuse('has an empty token')
    if (token.length > 1 ? /[\s*>]/.test(token) : /\s/.test(token))
      throw refuse(`has a bad token ${JSON.stringify(token)}: a token has no spaces, and a wildcard is a whole token`)
    if (what === 'topic' && (token === '*' || token === '>'))
      throw refuse('has a wildcard, which only subscription patterns may have')
    if (token === '>' && index < list.length - 1) throw refuse('has a ">" before its end')
  }
  if (!text.isWellFormed()) throw refuse('is not well-formed Unicode')
  return list
}

/**
 * Throws `ERR_INVALID_TOPIC` unless `topic` is 1 to 16 dot-separated tokens, 256 characters at most, without wildcards
 * or spaces.
 */
export function validateTopic(topic: string): void {
  tokens(topic, 'topic')
}

/** Throws `ERR_INVALID_TOPIC`. `*` stands for one token, a `>` at the end for one or more. */
export function validatePattern(pattern: string): void {
  tokens(pattern, 'pattern')
}

/**
 * Hashes the first token with FNV-1a, so a topic shares its channel with every matching pattern that has no leading
 * wildcard.
 */
export function channelOf(topic: string): number {
  const dot = topic.indexOf('.')
  return (fnv1a(topic, dot < 0 ? topic.length : dot) >>> 0) % CHANNELS
}

/** The channel of all topics that the pattern matches. Undefined if it starts with a wildcard. */
export function channelOfPattern(pattern: string): number | undefined {
  return /^[*>](\.|$)/.test(pattern) ? undefined : channelOf(pattern)
}

/**
 * How a publication travels: `local` (no remote subscriber), `direct` (over links), `gossip` (over a broadcast channel)
 * or `group` (through a consensus group's log).
 */
export type PublishPath = 'local' | 'direct' | 'gossip' | 'group'
