/** The error of a graceful stop that has lost accepted work. */

import { MeshError } from '../../protocols/errors.ts'
import { plural } from '../base/plural.ts'

const WAIT_LONGER = 'Give stop() a longer `timeout`'

/** For each key of the error's `details`: what it counts, and how to keep such work. */
const KINDS = {
  messages: ['message', `${WAIT_LONGER}, or send messages with \`durable: true\`.`],
  delayedMessages: [
    'delayed message',
    "Send delayed messages from a node with a dataDir, or with `durable: 'replicated'`."
  ],
  publications: ['publication', `${WAIT_LONGER}, or give the publisher a dataDir and subscribe with \`durable\`.`],
  deadLetters: ['dead letter', 'Replay or drop dead letters first, or give the node a dataDir.'],
  tasks: ['gateway task', `${WAIT_LONGER}, or set a2a.tasks and mcp.tasks to 'replicated'.`],
  rumours: ['rumour', 'Stop while a peer is reachable, or spread the rumours again.'],
  mapWrites: [
    'map write',
    'Stop while a reachable peer has the map open, or give the node a dataDir. Open a map with `durable: false` if it may end with this node.'
  ],
  stateKeys: [
    'state key',
    'Give the node a dataDir, or register the agent with `coordinated: true`. Pass `coordinated: false` if its state may end with this node.'
  ],
  rateLimitKeys: [
    'rate-limit key',
    'Stop while a reachable peer has created the rate limit too, or give the node a dataDir.'
  ]
} as const satisfies Record<string, readonly [noun: string, remedy: string]>

/** Accepted work that is neither done, stored nor handed over, by kind. */
export type AbandonedWork = Record<keyof typeof KINDS, number>

/** Returns undefined if nothing was abandoned. `cause` is a failure of the closing steps. */
export function abandonedError(work: AbandonedWork, cause: unknown): MeshError | undefined {
  const lost = (Object.entries(work) as [keyof AbandonedWork, number][]).filter(([, count]) => count > 0)
  if (lost.length === 0) return undefined
  const counts = lost.map(([kind, count]) => plural(count, KINDS[kind][0])).join(', ')
  const remedies = new Set(lost.map(([kind]) => KINDS[kind][1]))
  const message = `The node has stopped and abandoned ${counts}. ${[...remedies].join(' ')} To discard work on purpose, pass \`drain: false\`.`
  return new MeshError('ERR_ABANDONED', message, {
    details: Object.fromEntries(lost),
    ...(cause !== undefined && { cause })
  })
}
