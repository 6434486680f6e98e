/** Mutants of deduplication and exactly-once commits. */

import type { Mutant } from './types.ts'

const guarantee = 'no effect is applied twice'
const scenario = 'exactly-once'

export const duplicates: readonly Mutant[] = [
  {
    name: 'the delivery record is not loaded after a restart',
    guarantee,
    scenario,
    soon: true,
    seed: 2,
    file: 'src/delivery/receiver/delivery-record.ts',
    find: 'if (young === undefined) return',
    replace: 'if (young === undefined || young.length > 0) return'
  },
  {
    name: 'a commit stores the state without the delivery record',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/receiver/idempotent-receiver.ts',
    find: 'const all = [...changes, ...records]',
    replace: 'const all = changes.length > 0 ? [...changes] : records'
  },
  {
    name: 'a commit writes the state and the delivery record separately',
    guarantee,
    scenario,
    file: 'src/delivery/receiver/idempotent-receiver.ts',
    find: 'const stored = this.store.write(all)',
    replace: 'if (changes.length > 0) await this.store.write(changes)\n      const stored = this.store.write(records)'
  },
  {
    name: 'a sender picks a new epoch at each restart',
    guarantee,
    scenario,
    file: 'src/delivery/sender/sends/producer-sequences.ts',
    find: 'if (known === undefined) {',
    replace: 'if (known === undefined || known.length > 0) {'
  },
  {
    name: 'a restored message gets a new sequence number',
    guarantee,
    scenario,
    file: 'src/delivery/sender/local-outbox.ts',
    find: 'if (peer !== undefined && number > 0)',
    replace: 'if (peer !== undefined && number < 0)'
  },
  {
    name: 'a message that may have been handled is sent to another instance',
    guarantee,
    scenario,
    file: 'src/delivery/sender/sends/tracked-send.ts',
    find: "|| !sent || coordinated !== '') return undefined",
    replace: '|| this.attempts < 1e9) return undefined'
  },
  {
    name: 'a duplicate is handled while the original is in progress',
    guarantee,
    scenario,
    file: 'src/delivery/core/dedup-window.ts',
    find: 'if (this.#inProgress.size > 0 && this.#inProgress.get(number) !== undefined) return',
    replace: 'if (number < 0) return'
  },
  {
    name: 'raising the floor clears the handled numbers above it',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/core/dedup-window.ts',
    find: 'this.#floor = floor\n      this.#done.dropBelow(floor)',
    replace: 'this.#floor = floor\n      this.#done.clear()'
  },
  {
    name: 'a commit does not check the versions of its reads',
    guarantee,
    scenario,
    file: 'src/agent/state/state-backend.ts',
    find: 'if (this.#store.version(key) !== version)',
    replace: 'if (this.#store.version(key) < 0)'
  },
  {
    name: 'a retransmitted datagram request is handled twice',
    guarantee,
    scenario: 'real-time',
    soon: true,
    file: 'src/datagram/association.ts',
    find: 'if (this.#received.has(number)) return',
    replace: ''
  }
]
