/** Mutants of replicated topics. Together they trigger the main checks in `scenarios/replicated-topics/checker.ts`. */

import type { Mutant } from './types.ts'

const TOPICS = { guarantee: 'replicated topics survive faults', scenario: 'replicated-topics' } as const

const log: readonly Mutant[] = [
  {
    ...TOPICS,
    name: 'a repeated publish call is stored again',
    file: 'src/pubsub/replicated/core/topic-log.ts',
    find: 'if (serial <= (this.producers.get(producer)?.serial ?? 0)) return undefined',
    replace: ''
  },
  {
    ...TOPICS,
    name: 'a publication with its own id is stored again',
    file: 'src/pubsub/replicated/leader/intake.ts',
    find: 'one.original !== undefined || ',
    replace: ''
  },
  {
    ...TOPICS,
    name: "a snapshot forgets the publishers' sessions",
    file: 'src/pubsub/replicated/leader/table-snapshot.ts',
    find: 'log.producers.set(text(), { serial: number(), first: number() })',
    replace: '[text(), number(), number()]'
  },
  {
    ...TOPICS,
    name: "the leader's table differs from the followers'",
    file: 'src/pubsub/replicated/core/topic-table.ts',
    find: 'log.time = Math.max(log.time, time)',
    replace: 'log.time = Math.max(log.time, time + (this.onStored ? 1 : 0))'
  }
]

const readers: readonly Mutant[] = [
  {
    ...TOPICS,
    name: 'a batch is skipped if a reader wants only its first topic',
    soon: true,
    file: 'src/pubsub/replicated/core/topic-log.ts',
    find: 'for (const { key, last } of spans) if (first',
    replace: 'for (const { key, last } of spans.slice(-1)) if (first'
  },
  {
    ...TOPICS,
    name: 'an eviction is not reported to a subscription',
    file: 'src/pubsub/replicated/client/group-feed.ts',
    find: 'if (gap !== undefined) {',
    replace: 'if (false) {'
  },
  {
    ...TOPICS,
    name: 'the eviction of another topic is a gap',
    file: 'src/pubsub/replicated/core/topic-log.ts',
    find: 'at >= since && wants(key))',
    replace: 'at >= since)'
  },
  {
    ...TOPICS,
    name: 'a reader passes a hole in the log without a gap',
    file: 'src/pubsub/replicated/leader/topic-state.ts',
    find: 'gap === undefined && passed < end',
    replace: 'false && passed < end'
  },
  {
    ...TOPICS,
    name: 'a moved publication gets another sequence number',
    file: 'src/pubsub/replicated/leader/evictor.ts',
    find: 'indexes.push(index)',
    replace: 'indexes.push(indexes.length)'
  },
  {
    ...TOPICS,
    name: 'an idle reader is not told about a publication',
    file: 'src/pubsub/replicated/leader/pattern-watch.ts',
    find: 'patterns.get(cursor.pattern)!.newest > cursor.after',
    replace: 'false'
  },
  {
    ...TOPICS,
    name: 'a stored position runs ahead of the application',
    file: 'src/pubsub/replicated/client/group-feed.ts',
    find: '[[REPLICATED_LOG, this.#progress.position, mark,',
    replace: '[[REPLICATED_LOG, this.#cursor.after, mark,'
  },
  {
    ...TOPICS,
    name: 'a position is released before it is saved',
    file: 'src/pubsub/replicated/client/held-position.ts',
    find: 'await withDeadline(saved, clock, { timeout: LAST_CALLS_MS }, late)',
    replace: 'saved.catch(() => {})'
  }
]

const queueGroups: readonly Mutant[] = [
  {
    ...TOPICS,
    name: 'a new leader does not read unfinished publications again',
    file: 'src/pubsub/replicated/leader/queue-window.ts',
    find: '[...open].sort((a, b) => b - a)',
    replace: '[]'
  },
  {
    ...TOPICS,
    name: 'a new leader assigns what members still hold',
    file: 'src/pubsub/replicated/leader/shared-queue.ts',
    find: 'if (this.#isHeld(sequence)) {',
    replace: 'if (false) {'
  },
  {
    ...TOPICS,
    name: 'a queue group also gets a replicated publication from its publisher',
    file: 'src/pubsub/replicated/client/replicated-publisher.ts',
    find: "['direct', 'broadcast', 'local']",
    replace: "['log', 'direct', 'broadcast', 'local-cursors', 'local']"
  },
  {
    ...TOPICS,
    name: 'a lost member of a replicated queue group keeps its lease',
    file: 'src/pubsub/replicated/leader/consumers.ts',
    find: 'if (members.values().some((member) => this.#leases.hasLapsed(member)))',
    replace: 'if (false)'
  }
]

const deadLetters: readonly Mutant[] = [
  {
    ...TOPICS,
    name: 'a replicated queue group gives up a publication without a dead letter',
    file: 'src/pubsub/replicated/leader/shared-queue.ts',
    find: 'this.positions.commit(letter)',
    replace: 'this.positions.commit()'
  },
  {
    ...TOPICS,
    name: 'the replay of a replicated dead letter only deletes it',
    file: 'src/pubsub/replicated/leader/group-letters.ts',
    find: 'if (replay) return',
    replace: 'if (false) return'
  },
  {
    ...TOPICS,
    name: 'a replicated dead letter stays after its replay',
    file: 'src/pubsub/replicated/leader/group-letters.ts',
    find: 'batch.finish(), remove)',
    replace: 'batch.finish())'
  },
  {
    ...TOPICS,
    name: 'a snapshot forgets the replicated dead letters',
    file: 'src/pubsub/replicated/leader/table-snapshot.ts',
    find: 'table.letters ? [table.letters] : []',
    replace: '[]'
  }
]

export const replicatedTopics: readonly Mutant[] = [...log, ...readers, ...queueGroups, ...deadLetters]
