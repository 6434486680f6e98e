/** Draws the subscriptions of a program. */

import type { SubscribeOptions } from '../../../../../../src/index.ts'
import type { Program } from '../../program.ts'

export const TOPICS = ['work.a', 'work.b'] as const
const ALL_TOPICS = 'work.*'

type Kind = 'live' | 'from' | 'durable' | 'group' | 'replicated' | 'replicated-group'

export interface ReaderPlan {
  /** The name of its agent, and of its position or group. */
  readonly name: string
  readonly kind: Kind
  readonly form: 'loop' | 'handler'
  readonly pattern: string
  readonly options: SubscribeOptions
  readonly hosts: readonly number[]
  /** The time that it takes for a publication. */
  readonly ms: number
  /** Whether its handler publishes to its own pattern. */
  readonly isCycle: boolean
  readonly isGroup: boolean
  /** Whether it is owed publications while none of its subscriptions is open. */
  readonly isLasting: boolean
  /** Whether its subscriptions on all hosts share the publications. */
  readonly isShared: boolean
}

export function drawReaders(program: Program): ReaderPlan[] {
  const { chance, plan } = program
  const disks = [...plan.hosts.keys()].filter((host) => plan.hosts[host]!.hasDisk)
  const kinds: Kind[] = ['live', 'live', 'from', 'group']
  if (disks.length > 0) kinds.push('durable', 'durable')
  const replicated: Kind[] = plan.hosts[0]!.expect === undefined ? [] : ['replicated', 'replicated-group']
  const drawn = [...replicated, ...chance.shuffled(kinds)].slice(0, 3 + chance.below(2))
  return drawn.map((kind, index): ReaderPlan => {
    const name = `${kind}-${index}`
    const form = chance.pick(['loop', 'handler'] as const)
    const isGroup = kind === 'group' || kind === 'replicated-group'
    const options: Record<Kind, SubscribeOptions> = {
      live: {},
      from: { from: chance.pick(['start', 'now'] as const) },
      durable: { durable: true, name },
      group: { queue: name },
      replicated: { durable: 'replicated', name },
      'replicated-group': { durable: 'replicated', queue: name }
    }
    return {
      name,
      kind,
      form,
      pattern: chance.pick([ALL_TOPICS, ALL_TOPICS, ...TOPICS]),
      // A short queue lets a cheap burst overflow it.
      options: { ...options[kind], ...(chance.happens(0.6) && { maxQueue: { messages: 8 } }) },
      hosts: kind === 'durable' ? chance.shuffled(disks).slice(0, 2) : program.drawHosts(isGroup ? 3 : 2),
      ms: chance.pick([0, 0, 5, 40, 400]),
      isCycle: form === 'handler' && chance.happens(0.3),
      isGroup,
      isLasting: kind !== 'live' && kind !== 'from',
      isShared: isGroup || kind === 'replicated'
    }
  })
}

export function matches({ pattern }: ReaderPlan, topic: string): boolean {
  return pattern === ALL_TOPICS || pattern === topic
}
