/** Mutants of rumour repair and gossip maps. */

import type { Mutant } from './types.ts'

const guarantee = 'gossip converges'

export const gossip: readonly Mutant[] = [
  {
    name: 'anti-entropy never requests missed rumours',
    guarantee,
    scenario: 'gossip',
    soon: true,
    file: 'src/gossip/core/machine.ts',
    find: 'else this.#askBack(from)',
    replace: 'else if (message.sum < 0) this.#askBack(from)'
  },
  {
    name: 'each packet marks all earlier packets as expired',
    guarantee,
    scenario: 'gossip',
    file: 'src/gossip/outbox.ts',
    find: 'oldest: living(life).oldest ?? number',
    replace: 'oldest: number'
  },
  {
    name: 'only the latest packet is remembered as received',
    guarantee,
    scenario: 'gossip',
    file: 'src/gossip/core/rumour-store.ts',
    find: 'state.heard.add(packet.number)',
    replace: 'state.heard.clear()\n    state.heard.add(packet.number)'
  },
  {
    name: 'a new listener does not receive unexpired rumours',
    guarantee,
    scenario: 'gossip',
    file: 'src/gossip/gossip.ts',
    find: 'const living = [...this.#machine.unexpired(this.#c.clock.monotonic())]',
    replace: 'const living: never[] = []'
  },
  {
    name: 'a map keeps entries that other replicas deleted',
    guarantee,
    scenario: 'gossip-maps',
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'else if (!theirs.get(cell.writer)?.has(cell.number)) continue',
    replace: 'else if (theirs.size >= 0) continue'
  },
  {
    name: 'a write fails to supersede one of the previous values',
    guarantee,
    scenario: 'gossip-maps',
    soon: true,
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'const over = replaced.map(',
    replace: 'const over = replaced.slice(1).map('
  },
  {
    name: 'replicas rank concurrent writes by arrival order',
    guarantee,
    scenario: 'gossip-maps',
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'new LastWriterWins(outranks)',
    replace: 'new LastWriterWins(() => true)'
  },
  {
    name: 'a map is ready without the contents of a replica',
    guarantee,
    scenario: 'gossip-maps',
    file: 'src/gossip/core/map-sources.ts',
    find: "if (required.length === 0) return { kind: 'no-source' }",
    replace: "if (required.length >= 0) return { kind: 'ready' }"
  },
  {
    name: 'a map write is not stored on disk',
    guarantee,
    scenario: 'gossip-maps',
    file: 'src/gossip/shared-map.ts',
    find: 'this.#store?.touch(key)',
    replace: ''
  }
]
