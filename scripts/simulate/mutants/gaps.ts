/** Mutants of subscriptions and their cursors. */

import type { Mutant } from './types.ts'

const guarantee = 'subscriptions report every gap'
const scenario = 'durable-subscriptions'

export const gaps: readonly Mutant[] = [
  {
    name: 'a cursor advances past unacknowledged entries',
    guarantee,
    scenario,
    soon: true,
    seed: 2,
    file: 'src/pubsub/reader/core/log-cursor.ts',
    find: 'return lowest === undefined ? this.#scanned : lowest.sequence - 1',
    replace: 'return lowest === undefined ? this.#scanned : this.#scanned'
  },
  {
    name: 'a cursor is stored one entry too far ahead',
    guarantee,
    scenario,
    soon: true,
    file: 'src/pubsub/reader/position-store.ts',
    find: '.number(epoch).number(sequence).number(aliveAt)',
    replace: '.number(epoch).number(sequence + 1).number(aliveAt)'
  },
  {
    name: 'the first entry of a chunk from the log is skipped',
    guarantee,
    scenario,
    file: 'src/pubsub/cursor/cursor-sender.ts',
    find: 'for (const entry of entries) {',
    replace: 'for (const entry of entries.length > 1 ? entries.slice(1) : entries) {'
  },
  {
    name: 'a reader seeks its initial position again',
    guarantee,
    scenario,
    file: 'src/pubsub/reader/log-feed.ts',
    find: "if (logId !== undefined) return { start: 'position', value: received }",
    replace: ''
  },
  {
    name: 'stored cursors are not loaded after a restart',
    guarantee,
    scenario,
    file: 'src/pubsub/reader/position-store.ts',
    find: 'positions.set(key.slice(below.length), ',
    replace: 'void ('
  },
  {
    name: "a frame that does not continue from the reader's position is accepted",
    guarantee,
    scenario: 'publish-subscribe',
    file: 'src/pubsub/reader/log-feed.ts',
    find: 'source.received === after && ',
    replace: ''
  },
  {
    name: 'the log evicts entries that a cursor needs',
    guarantee,
    scenario: 'topic-cycles',
    file: 'src/pubsub/cursor/core/cursor-table.ts',
    find: 'if (isPinning && position < sequence) return true',
    replace: 'if (isPinning && position < sequence) return false'
  },
  {
    name: 'a publisher does not ask for positions after a link has closed',
    guarantee,
    scenario: 'publish-subscribe',
    file: 'src/pubsub/cursor/cursor-sender.ts',
    find: "if (this.unacknowledged.has(cursor) || cursor.state !== 'live' || cursor.hasBacklog) this.#unnoticed.add(cursor)",
    replace: 'void cursor'
  }
]
