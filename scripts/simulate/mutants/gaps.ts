/** Mutants of durable subscriptions and their cursors. */

import type { Mutant } from './types.ts'

const guarantee = 'subscriptions report every gap'
const scenario = 'durable-subscriptions'

export const gaps: readonly Mutant[] = [
  {
    name: 'a cursor advances past unacknowledged entries',
    guarantee,
    scenario,
    soon: true,
    seed: 4,
    file: 'src/pubsub/log/core/log-cursor.ts',
    find: 'return lowest === undefined ? this.#scanned : lowest.sequence - 1',
    replace: 'return lowest === undefined ? this.#scanned : this.#scanned'
  },
  {
    name: 'a cursor is stored one entry too far ahead',
    guarantee,
    scenario,
    soon: true,
    file: 'src/pubsub/log/cursor-store.ts',
    find: '.number(epoch).number(sequence).number(aliveAt)',
    replace: '.number(epoch).number(sequence + 1).number(aliveAt)'
  },
  {
    name: 'the first entry of a fetched batch is skipped',
    guarantee,
    scenario,
    file: 'src/pubsub/log/core/log-reader.ts',
    find: 'return { after, entries, missing, restarted }',
    replace: 'return { after, entries: entries.length > 1 ? entries.slice(1) : entries, missing, restarted }'
  },
  {
    name: 'a reopened reader restarts from its initial position',
    guarantee,
    scenario,
    file: 'src/pubsub/log/core/log-reader.ts',
    find: "this.#fetch(this.#received === undefined ? this.#begin.beginning : 'position')",
    replace: 'this.#fetch(this.#begin.beginning)'
  },
  {
    name: 'stored cursors are not loaded after a restart',
    guarantee,
    scenario,
    file: 'src/pubsub/log/cursor-store.ts',
    find: 'positions.set(key.slice(below.length), ',
    replace: 'void ('
  },
  {
    name: 'a response to an outdated fetch is accepted',
    guarantee,
    scenario,
    file: 'src/pubsub/log/core/log-reader.ts',
    find: 'if (turn !== this.#generation) return undefined',
    replace: ''
  }
]
