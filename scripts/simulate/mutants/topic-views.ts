/** Mutants of subscriptions with partial views and lost publishers. */

import type { Mutant } from './types.ts'

const guarantee = 'subscriptions report every gap'
const scenario = 'topic-views'

export const topicViews: readonly Mutant[] = [
  {
    name: 'a full view does not admit a pinned peer',
    guarantee,
    scenario,
    file: 'src/membership/core/machine.ts',
    find: '    view.pinned.add(peer)\n',
    replace: ''
  },
  {
    name: 'a publisher ignores a listing for a topic that it has already published on',
    guarantee,
    scenario,
    file: 'src/pubsub/interest/rendezvous.ts',
    find: 'patterns.find((pattern) => this.#c.hasPublished(pattern))',
    replace: 'patterns.find(() => false)'
  },
  {
    name: 'a new node publishes before it has the listings',
    guarantee,
    scenario,
    file: 'src/pubsub/interest/listing-exchange.ts',
    find: 'for (const listing of this.table.differing(summary)) {',
    replace: 'for (const listing of this.table.differing(this.table.summary)) {'
  },
  {
    name: 'a stream does not fetch what was published before its publisher heard of it',
    guarantee,
    scenario,
    file: 'src/pubsub/reliable/reliable-repair.ts',
    find: 'this.#c.learnsLate(publisher, one.created)',
    replace: 'false'
  },
  {
    name: 'a queue group is given its backlog from the log twice',
    guarantee,
    scenario,
    file: 'src/pubsub/queue/queue-catch-up.ts',
    find: 'if (isFirst) this.#beginServing(',
    replace: 'if (!isFirst) this.#supply(member, { after: 0, to: log.newest, served: [] }, 0); else this.#beginServing('
  },
  {
    name: 'the unread entries of a lost publisher are not reported',
    guarantee,
    scenario,
    file: 'src/pubsub/log/log-feed.ts',
    find: "if (hasLater || reader.stake !== 'matched') return",
    replace: 'return'
  },
  {
    name: 'a graceful stop is reported as a gap',
    guarantee,
    scenario,
    file: 'src/pubsub/log/log-feed.ts',
    find: "reader.stake = 'complete'",
    replace: "this.#c.subscription.gap(peer, 'publisher-gone')"
  }
]
