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
    name: 'a subscription does not seek what was published before its publisher heard of it',
    guarantee,
    scenario,
    file: 'src/pubsub/reader/log-feed.ts',
    find: 'return !this.#c.view.learnsLate(publisher, this.subscription.created)',
    replace: 'return true'
  },
  {
    name: 'a queue group does not get what was published before its publisher heard of it',
    guarantee,
    scenario,
    file: 'src/pubsub/queue/queue-cursor.ts',
    find: 'this.#reread(state, Math.max(floor(), sequenceAt(time)))',
    replace: 'void state'
  },
  {
    name: 'the unread entries of a lost publisher are not reported',
    guarantee,
    scenario,
    file: 'src/pubsub/reader/log-feed.ts',
    find: "if (!isMissing() || source.stake === 'unreported') return",
    replace: 'return'
  },
  {
    name: 'a graceful stop is reported as a gap',
    guarantee,
    scenario,
    file: 'src/pubsub/reader/log-feed.ts',
    find: "source.stake === 'matched') source.stake = 'complete'",
    replace: "source.stake === 'matched') this.subscription.gap(source.publisher, 'publisher-gone', 0, () => true)"
  }
]
