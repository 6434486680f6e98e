/** Decides which topics must wait because positions need all of the log. */

import { MeshError } from '../../../../protocols/errors.ts'
import { fitsShare } from '../../../base/core/flow/fair-share.ts'
import type { Clock } from '../../../base/ports.ts'
import { sumOf } from '../../core/fair-cuts.ts'
import type { StoredBatch } from '../core/topic-log.ts'
import type { Consumer } from '../core/topic-table.ts'
import type { Census } from './log-usage.ts'
import { agentOf } from './positions.ts'
import type { TopicState } from './topic-state.ts'

/** `pattern` is that of the position which holds the log. */
interface Wait {
  readonly pattern: string
  readonly error: MeshError
}

export interface FullLogComponents {
  readonly clock: Clock
  readonly state: TopicState
  readonly limit: number
  /** The positions whose publications the log must keep. */
  holders(): Iterable<Consumer>
}

/** A full log is counted again after this share of its limit was stored, or after 1 ms for this many spans. */
const RECOUNT_SHARE = 1 / 32
const SPANS_PER_MS = 200

/**
 * Admission control for `limits.topicBytes`. Once the unread publications reach the limit, the topics of the positions
 * that need the most are refused. Other positions share the reserve of `fitsShare`.
 */
export class FullLog {
  readonly #c: FullLogComponents
  #last:
    | { readonly census: Census; readonly unread: number; readonly revision: number; readonly dueAt: number }
    | undefined
  /** What was stored since the last census. */
  #added = 0

  constructor(components: FullLogComponents) {
    this.#c = components
  }

  stored(batches: readonly StoredBatch[]): void {
    for (const { size } of batches) this.#added += size
  }

  /** Visits the whole index. */
  count(): Census {
    const { state, clock } = this.#c
    const { log, revision } = state.table
    const census = state.usage.census(log, this.#c.holders(), ({ size }) => size)
    const dueAt = clock.monotonic() + census.spans / SPANS_PER_MS
    this.#last = { census, unread: sumOf(census.unread), revision, dueAt }
    this.#added = 0
    return census
  }

  /** Returns undefined while the log has room for every topic. The result says why a topic must wait. */
  refusals(): ((topic: string) => Wait | undefined) | undefined {
    const { state, clock, limit } = this.#c
    const { log, revision } = state.table
    const last = this.#last
    if (log.bytes <= limit || (last !== undefined && last.unread + this.#added <= limit)) return undefined
    if (last?.revision !== revision || this.#added >= RECOUNT_SHARE * limit || clock.monotonic() >= last.dueAt)
      this.count()
    const { census, unread } = this.#last!
    const waits = new Map<Consumer, Wait>()
    return (topic) => {
      const { consumer, bytes = 0 } = census.holderOf(topic) ?? {}
      if (consumer === undefined || bytes === 0 || fitsShare(limit, unread, bytes, 0)) return undefined
      if (!waits.has(consumer)) waits.set(consumer, { pattern: consumer.pattern, error: fullError(consumer, limit) })
      return waits.get(consumer)
    }
  }
}

function fullError(consumer: Consumer, limit: number): MeshError {
  const { queue, name, pattern, members } = consumer
  const agent = agentOf(consumer)
  const holder = queue ? `queue group "${queue}"` : `the subscription "${name}" of agent "${agent}"`
  const flags = queue ? `--queue ${quoted(queue)}` : `--agent ${quoted(agent)} --name ${quoted(name)}`
  const problem = `The voters' log is full (limits.topicBytes is ${limit}), and ${holder} has not finished its publications on "${pattern}".`
  const remedy = members.size > 0 ? 'Let it catch up, or close it and delete' : 'Start it, or delete'
  const command = `phoenix positions delete ${quoted(pattern)} ${flags}`
  return new MeshError('ERR_QUEUE_FULL', `${problem} ${remedy} its position with \`${command}\`.`)
}

/** Quotes an argument for a POSIX shell. */
function quoted(text: string): string {
  return /^[\w.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`
}
