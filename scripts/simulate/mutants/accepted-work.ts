/** Mutants of the rules by which a call either has its effect or fails. */

import type { Mutant } from './types.ts'

const ACCEPTED = { guarantee: 'accepted work is done', scenario: 'accepted-work' } as const

export const acceptedWork: readonly Mutant[] = [
  // A part is never taken for the whole.
  {
    ...ACCEPTED,
    name: "an aborted upload ends normally on the caller's own node",
    soon: true,
    file: 'src/delivery/requests/local-calls.ts',
    find: '    throw call.reason\n',
    replace: ''
  },
  {
    ...ACCEPTED,
    name: 'a call to all leaves out a reconnecting instance',
    file: 'src/routing/resolver.ts',
    find: 'this.placed.has(name) ? [] : this.absent.returning(name)',
    replace: '[]'
  },
  {
    ...ACCEPTED,
    name: 'a source is not closed',
    file: 'src/base/source.ts',
    find: 'await close()',
    replace: ''
  },
  // An unreached mesh is not an empty one.
  {
    ...ACCEPTED,
    name: 'a node whose bootstrap peers are down takes itself for a seed',
    file: 'src/membership/core/join/join-state.ts',
    find: 'hasBootstrap ? this.#bootstrap.peers?.length === 0 : !hasDiscovery',
    replace: 'true'
  },
  {
    ...ACCEPTED,
    name: 'a node joins through a peer that has not joined',
    file: 'src/membership/core/join/join-state.ts',
    find: "else if (standing === 'joined') this.#join()",
    replace: 'else if (true) this.#join()'
  },
  // `ready` means ready.
  {
    ...ACCEPTED,
    name: 'a map is ready before it has fetched a replica',
    file: 'src/gossip/map-sync.ts',
    find: 'const next = this.#sources.next(holders, isArriving ? source : undefined, ahead)',
    replace: "const next = { kind: 'ready' }"
  },
  {
    ...ACCEPTED,
    name: 'a map is still ready after a sleep',
    seed: 8,
    file: 'src/gossip/map-sync.ts',
    find: 'if (!membership.isJoined || membership.joins !== this.#mergingInJoin) return true',
    replace: ''
  },
  {
    ...ACCEPTED,
    name: 'a map is ready from an older copy while the newest is away',
    seed: 68,
    file: 'src/gossip/map-holders.ts',
    find: '!includesCopy(context, summary)',
    replace: 'context.size === 0'
  },
  {
    ...ACCEPTED,
    name: 'the holders of a map announce their copies only when they stop',
    seed: 323,
    file: 'src/gossip/copy-announcer.ts',
    find: 'isLarger(copy.summary, others) && !isLarger(others, this.#others)',
    replace: 'false'
  },
  {
    ...ACCEPTED,
    name: 'a restarted node announces a stored map without its summary',
    seed: 588,
    file: 'src/gossip/maps.ts',
    find: 'holdAt(ENTRY_PREFIX + id, summary)',
    replace: 'holdAt(ENTRY_PREFIX + id, { floor: 0, size: 1, heads: [] })'
  },
  {
    ...ACCEPTED,
    name: 'an older copy of a map passes the newest by writes of its own',
    seed: 68,
    file: 'src/gossip/core/copy-summary.ts',
    find: 'heads.every(hasHead)',
    replace: 'true'
  },
  // A graceful stop loses nothing.
  {
    ...ACCEPTED,
    name: 'the last replica of a map stops without an error',
    seed: 293,
    file: 'src/gossip/map-sync.ts',
    find: 'allAreEnding ? map.unseen : map.state.size',
    replace: 'allAreEnding ? map.unseen : map.unseen'
  },
  {
    ...ACCEPTED,
    name: 'a stop does not count the delayed messages that it abandons',
    file: 'src/delivery/sender/delivery-service.ts',
    find: 'delayedMessages: this.scheduler.volatile',
    replace: 'delayedMessages: 0'
  },
  {
    ...ACCEPTED,
    name: 'a stop does not count the rumours that it abandons',
    seed: 5136,
    file: 'src/gossip/gossip.ts',
    find: 'rumours: this.#abandoned',
    replace: 'rumours: 0'
  },
  {
    ...ACCEPTED,
    name: 'the share of a quota is withheld after a graceful stop',
    file: 'src/rate-limits/core/limit-participants.ts',
    find: 'if (left && !isMissed) this.#addDeparted(sharer.mark)',
    replace: 'if (false) this.#addDeparted(sharer.mark)'
  },
  // What is gone stays gone.
  {
    ...ACCEPTED,
    name: 'a waking node passes on the members that have stopped meanwhile',
    seed: 26,
    file: 'src/membership/core/catch-up.ts',
    find: 'begin(ms: number): void {',
    replace: 'begin(ms: number): void { return'
  },
  {
    ...ACCEPTED,
    name: 'a replica takes back a write that it has deleted',
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'cell !== undefined && !this.context.has(cell)',
    replace: 'cell !== undefined'
  },
  // One caller's trouble is its own.
  {
    ...ACCEPTED,
    name: "a bad item fails other callers' items",
    file: 'src/pipeline/core/machine.ts',
    find: 'const items = itemsOf(item.batch)\n      this.#drop(items, effects, item)',
    replace: 'const items = [...this.#items.values()]\n      this.#drop(items, effects, item)'
  },
  {
    ...ACCEPTED,
    name: 'a handler fails when another has committed first',
    file: 'src/agent/handlers/reruns.ts',
    find: 'return hasConflicted && !this.#hasCommitted',
    replace: 'return false'
  },
  // A node refuses what it cannot guarantee.
  {
    ...ACCEPTED,
    name: 'two hosts commit exactly-once messages to their own states',
    file: 'src/agent/handlers/context.ts',
    find: '(state.splitError?.() ?? state.otherCopyError?.())',
    replace: 'undefined'
  },
  {
    ...ACCEPTED,
    name: 'a host starts from empty state while the stored total is away',
    file: 'src/agent/state/stored-states.ts',
    find: 'if (holder !== undefined) return stateElsewhere(agent, holder)',
    replace: '',
    seed: 75
  },
  {
    ...ACCEPTED,
    name: 'a sender without a disk accepts an exactly-once id',
    file: 'src/delivery/sender/ids/exactly-once-ids.ts',
    find: 'if (store().durable) return',
    replace: 'return'
  },
  // A change is announced once it is true.
  {
    ...ACCEPTED,
    name: 'a candidate is announced as the leader before it leads',
    file: 'src/consensus/election.ts',
    find: 'holder === undefined || holder.waiter.startsWith(this.#prefix)',
    replace: 'holder === undefined'
  },
  // A publication reaches every subscription.
  {
    ...ACCEPTED,
    name: 'a durable subscription stores the position of what it has only queued',
    seed: 13,
    file: 'src/pubsub/reader/log-feed.ts',
    find: 'if (isQueued) this.#writer?.changed(publisher)',
    replace: 'if (false) this.#writer?.changed(publisher)'
  },
  {
    ...ACCEPTED,
    name: 'a stop does not count the publications that end with its log',
    seed: 319,
    file: 'src/pubsub/drain.ts',
    find: '(way.unsent?.() ?? 0)',
    replace: '0'
  },
  {
    ...ACCEPTED,
    name: 'a closing handler leaves its backlog without an error',
    seed: 67,
    file: 'src/pubsub/subscription/reliable-subscription.ts',
    find: 'if (this.#retries !== undefined) return left',
    replace: 'if (this.#retries !== undefined) return 0'
  }
]
