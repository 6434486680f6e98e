import type { Mutant } from './types.ts'

const promise = 'gossip converges'

export const gossip: readonly Mutant[] = [
  {
    name: 'nobody asks for what the broadcast missed',
    promise,
    scenario: 'gossip',
    soon: true,
    file: 'src/gossip/core/machine.ts',
    find: 'if (message.sum !== this.#rumours.sum(this.#now)) this.#askBack(from)',
    replace: 'if (message.sum < 0) this.#askBack(from)'
  },
  {
    name: 'each packet says that all before it are over',
    promise,
    scenario: 'gossip',
    file: 'src/gossip/outbox.ts',
    find: 'oldest: living(life).oldest ?? number',
    replace: 'oldest: number'
  },
  {
    name: 'what was heard of is forgotten with the next one',
    promise,
    scenario: 'gossip',
    file: 'src/gossip/core/rumour-store.ts',
    find: 'state.heard.add(packet.number)',
    replace: 'state.heard.clear()\n    state.heard.add(packet.number)'
  },
  {
    name: 'who begins to listen is told nothing of what lives',
    promise,
    scenario: 'gossip',
    file: 'src/gossip/gossip.ts',
    find: 'const living = [...this.#machine.unexpired(this.#c.clock.monotonic())]',
    replace: 'const living: never[] = []'
  },
  {
    name: 'a map keeps what others have deleted',
    promise,
    scenario: 'gossip-maps',
    file: 'src/gossip/core/observed-remove-map.ts',
    find: '|| !theirs.get(cell.writer)?.has(cell.number)) continue',
    replace: '|| theirs.size >= 0) continue'
  },
  {
    name: 'a write leaves one of those that it replaces',
    promise,
    scenario: 'gossip-maps',
    soon: true,
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'const over = this.liveWrites(key).map(',
    replace: 'const over = this.liveWrites(key).slice(1).map('
  },
  {
    name: 'replicas rank writes by who was heard last',
    promise,
    scenario: 'gossip-maps',
    file: 'src/gossip/core/observed-remove-map.ts',
    find: 'new LastWriterWins(outranks)',
    replace: 'new LastWriterWins(() => true)'
  },
  {
    name: 'a write to a map does not reach its disk',
    promise,
    scenario: 'gossip-maps',
    file: 'src/gossip/shared-map.ts',
    find: 'this.#store?.touch(key)',
    replace: ''
  }
]
