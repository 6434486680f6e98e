/** Turns the publications that a queue group gives up on into dead letters, and replays them. */

import { encodeStandalone } from '../../../protocols/envelope/header/standalone.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { plural } from '../../base/plural.ts'
import type { Charges } from '../../delivery/core/failure-policy.ts'
import type { LetterReader } from '../../delivery/sender/dead-letters/dead-letter-record.ts'
import { authorOf } from '../../messaging/source.ts'
import type { PubSubEvent } from '../common/types.ts'
import type { Settled } from '../core/queue-types.ts'
import type { WayContext } from '../way.ts'
import type { QueueFailure } from './core/queue-group.ts'

interface FailedPublication {
  readonly topic: string
  readonly bytes: Uint8Array
  /** Undefined if it is this node. */
  readonly publisher?: string | undefined
  readonly settled?: Settled | undefined
}

/** The events are not coalesced, because each identifies one publication. Resolves once the letter is stored. */
export async function addLetter(
  { self, codec, emit, overflow, deadLetter }: WayContext,
  queue: string,
  { topic, bytes, publisher = self, settled }: FailedPublication,
  charges: Charges,
  code: QueueFailure
): Promise<void> {
  const event = poisonedEvent(queue, topic, codec.header(bytes, publisher).id, charges, code)
  overflow.dropped(1)
  emit(event)
  await deadLetter?.({ agent: queue }, bytes, new MeshError(code, event.message), event.crashes)
  settled?.('dead-lettered')
}

/** Resolves once the reader has processed a dead letter. `offer` gives it the publication, or calls `settled`. */
export async function replayTo(
  reader: LetterReader,
  message: WireMessage,
  now: number,
  offer: (publisher: string, topic: string, bytes: Uint8Array, settled: Settled) => void
): Promise<void> {
  const failure = await new Promise<Parameters<Settled>[0]>((settled) =>
    offer(authorOf(message.source).peer, message.routing!.topic!, encodeReplay(message, now), settled)
  )
  if (failure !== undefined) throw replayError(reader, failure)
}

/**
 * Marks the publication as a replay and removes its deadline. A signature or seal covers the deadline, so a protected
 * publication keeps it. Throws `ERR_TTL`.
 */
export function encodeReplay(message: WireMessage, now: number): Uint8Array {
  const outgoing = message.outgoing()
  const deadline = message.declaredSecurity?.proof === undefined ? undefined : outgoing.extra?.deadline
  if (deadline !== undefined && now > deadline)
    throw new MeshError('ERR_TTL', `The ttl of the protected publication ${message.id} has expired. Publish it again.`)
  return encodeStandalone({ ...outgoing, extra: { ...outgoing.extra, deadline, replayed: true } })
}

export function poisonedEvent(
  queue: string,
  topic: string,
  id: string,
  { retries, crashes }: Charges,
  code: QueueFailure
): Extract<PubSubEvent, { kind: 'queue-poisoned' }> {
  const cause = {
    ERR_POISON: `${plural(crashes, 'member')} died with it (limits.maxCrashes)`,
    ERR_MAX_RETRIES: `${plural(retries, 'attempt')} failed (maxRetries)`,
    ERR_NO_RESPONDERS: `${retries > 0 ? `${plural(retries, 'attempt')} failed` : 'a member left it unfinished'} and no member is left for a retry`
  }[code]
  const message = `Queue group "${queue}" gave up on a publication to "${topic}": ${cause}. Fix the members, then replay the dead letter.`
  return { kind: 'queue-poisoned', queue, topic, id, crashes: retries + crashes, message }
}

function replayError(reader: LetterReader, reason: NonNullable<Parameters<Settled>[0]>): MeshError {
  const { agent, subscription, pattern } = reader
  const isGroup = subscription === undefined
  const what = isGroup ? `queue group "${agent}"` : `the subscription of agent "${agent}" to "${pattern}"`
  const options = { details: isGroup ? { queue: agent, reason } : { reason } }
  switch (reason) {
    case 'dead-lettered':
      return new MeshError('ERR_MAX_RETRIES', `The replay to ${what} failed again. See the new dead letter.`, options)
    case 'closed':
      return new MeshError('ERR_STOPPED', `The replay to ${what} was interrupted by a stop.`, options)
    case 'dropped': {
      const remedy = isGroup ? 'Start a member' : 'Subscribe with a handler on this node'
      const message = `No ${isGroup ? 'member' : 'handler'} of ${what} took the publication. ${remedy}, then replay it again.`
      return new MeshError('ERR_NO_RESPONDERS', message, options)
    }
  }
}
