/** Implements `node.gossip`. */

import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { MAX_FANOUT, MAX_MAP_NAME_BYTES, MAX_TTL } from '../../protocols/gossip/constants.ts'
import { queueLimitsOf } from '../base/core/flow/queue-options.ts'
import { DEFAULT_QUEUE_LIMITS, type QueueLimits } from '../base/core/flow/watermarks.ts'
import { invalidOption, unknownOption } from '../base/core/option-errors.ts'
import { protectionOf } from '../base/core/protection.ts'
import { validatePattern, validateTopic } from '../base/core/topic.ts'
import { aborted, withDeadline } from '../base/deadline.ts'
import type { Clock } from '../base/ports.ts'
import { checkProtection, checkWait } from '../messaging/options/options.ts'
import { Draft, type MessageBuilder } from '../messaging/outgoing/message-builder.ts'
import { sourceOf } from '../messaging/source.ts'
import { currentTrace } from '../messaging/trace-context.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'
import type { Sealer } from '../security/sealed/sealer.ts'
import type { TopicReaders } from '../security/sealed/topic-readers.ts'
import type { Unsealer } from '../security/sealed/unsealer.ts'
import type { Gossip } from './api-types.ts'
import { LastWriterWinsMap, ObservedRemoveSet } from './collections.ts'
import type { GossipDriver as Driver } from './gossip.ts'
import type { GossipMap, GossipSet, ListenOptions, MapOptions, SpreadOptions } from './types.ts'
import { UnsealedRumours } from './unsealed-rumours.ts'

const DEFAULT_TTL_MS = 30_000
const DEFAULT_FANOUT = 3
/** Rumours have no backpressure, so a listener can queue as much as a node stores. */
const LISTENER_LIMITS: QueueLimits = { ...DEFAULT_QUEUE_LIMITS, maxQueue: { messages: 2 ** 19, bytes: 64 * 2 ** 20 } }
const TYPE = 'phoenix.gossip.rumour'

interface GossipComponents {
  driver: Driver
  messageBuilder: MessageBuilder
  policy: ProtectionPolicy
  sealer: Sealer
  unsealing: Unsealer
  readers: TopicReaders
  clock: Clock
  /** This node's peer ID. */
  peer: string
  /** Throws unless the node is running. */
  running(): void
  authority: Pick<Authorizer, 'refusalOfOwn'>
}

/** Validates the caller's arguments and converts between messages and the driver's rumours. */
export function gossipOf(components: GossipComponents): Gossip {
  const { driver, messageBuilder, clock, peer, running, policy, sealer, unsealing, readers, authority } = components
  /** Throws `ERR_FORBIDDEN`. */
  const check = (name: string): void => {
    const refusal = authority.refusalOfOwn('gossip', name)
    if (refusal !== undefined) throw refusal
  }
  const source = sourceOf(peer, '')
  const map = (name: string, options: MapOptions = {}): GossipMap | GossipSet => {
    running()
    const { kind = 'last-writer-wins-map', durable, ...unknown } = options
    const isName = typeof name === 'string' && name !== '' && name.isWellFormed()
    if (!isName || Buffer.byteLength(name) > MAX_MAP_NAME_BYTES - 32)
      throw invalidOption('name', 'a string of 1 to 224 bytes')
    if (kind !== 'last-writer-wins-map' && kind !== 'observed-remove-set') {
      throw invalidOption('kind', `'last-writer-wins-map' or 'observed-remove-set'`)
    }
    if (durable !== undefined && typeof durable !== 'boolean') throw invalidOption('durable', 'true or false')
    refuseUnknown(unknown, 'a map')
    check(name)
    const shared = driver.maps.open(`${kind}/${name}`, durable)
    const Collection = kind === 'observed-remove-set' ? ObservedRemoveSet : LastWriterWinsMap
    return new Collection(name, shared)
  }
  return {
    spread: async (topic, data, options = {}) => {
      running()
      validateTopic(topic)
      const { ttl, fanout, protection } = checkSpread(options)
      if (options.signal?.aborted) throw aborted(options.signal)
      check(topic)
      const routing = { pattern: 'gossip', topic } as const
      const set: AttributeSet = { source, type: TYPE, subject: topic, routing, lineage: messageBuilder.lineage }
      const draft = new Draft(set)
      messageBuilder.stamp(draft, set, { id: undefined, parent: currentTrace(), extra: undefined })
      messageBuilder.encodeForAll(draft, data)
      const spread = async (): Promise<void> => {
        await sealer.protect(peer, topic, draft, protection | policy.demands(TYPE, topic))
        await driver.spread(topic, encodeStandalone(draft), ttl, fanout, options)
      }
      await withDeadline(spread(), clock, options)
      return { id: draft.idText }
    },
    listen: (pattern, options = {}) => {
      running()
      validatePattern(pattern)
      const { signal, maxQueue, ...unknown } = options as ListenOptions
      checkWait({ signal })
      refuseUnknown(unknown, 'listen')
      const rumours = driver.listen(pattern, queueLimitsOf({ maxQueue }, LISTENER_LIMITS), signal)
      readers.add(peer, pattern)
      void rumours.closed.then(() => readers.remove(peer, pattern))
      return new UnsealedRumours(rumours, unsealing, peer)
    },
    map: map as Gossip['map']
  }
}

interface SpreadSettings {
  ttl: number
  fanout: number
  protection: number
}

function checkSpread({
  ttl = DEFAULT_TTL_MS,
  fanout = DEFAULT_FANOUT,
  sign,
  authenticate,
  encrypt,
  signal,
  timeout,
  ...unknown
}: SpreadOptions): SpreadSettings {
  if (!isIntegerIn(ttl, 1, MAX_TTL)) throw invalidOption('ttl', `an integer from 1 to ${MAX_TTL} (ms)`)
  if (!isIntegerIn(fanout, 0, MAX_FANOUT)) throw invalidOption('fanout', `an integer from 0 to ${MAX_FANOUT}`)
  refuseUnknown(unknown, 'spread')
  checkWait({ signal, timeout })
  const protection = { sign, authenticate, encrypt }
  checkProtection(protection)
  return { ttl, fanout, protection: protectionOf(protection) }
}

function refuseUnknown(unknown: object, call: string): void {
  for (const [key, value] of Object.entries(unknown)) {
    if (value !== undefined) throw unknownOption(call, key)
  }
}

function isIntegerIn(value: unknown, min: number, max: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max
}
