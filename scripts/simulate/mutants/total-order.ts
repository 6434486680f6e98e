/** Mutants of total ordering. */

import type { Mutant } from './types.ts'

const guarantee = 'total order'
const scenario = 'total-order'

export const totalOrder: readonly Mutant[] = [
  {
    name: 'an idle sequence delivers any number, even out of order',
    guarantee,
    scenario,
    soon: true,
    seed: 3,
    file: 'src/consensus/total-order/core/hold-back.ts',
    find: 'else if (item.number === queue.next && queue.running === 0) {',
    replace: 'else if (queue.running === 0) {'
  },
  {
    name: 'the next message is delivered while the previous one is running',
    guarantee,
    scenario,
    file: 'src/consensus/total-order/core/hold-back.ts',
    find: 'while (queue.running === 0 && queue.held[0]?.number === queue.next) {',
    replace: 'while (queue.held[0]?.number === queue.next || queue.held[0]?.number === queue.running + 1) {'
  },
  {
    name: 'a failed message is skipped instead of retried',
    guarantee,
    scenario,
    soon: true,
    file: 'src/consensus/total-order/core/hold-back.ts',
    find: 'if (over) this.#pass(queue, number + 1, sink)',
    replace: 'this.#pass(queue, number + 1, sink)'
  },
  {
    name: 'a message with a skipped number is still delivered',
    guarantee,
    scenario,
    file: 'src/consensus/total-order/core/hold-back.ts',
    find: "else if (item.number < queue.next) sink.push({ kind: 'refuse', item, reason: 'void' })",
    replace: "else if (item.number < queue.next) sink.push({ kind: 'deliver', item })"
  },
  {
    name: 'a sender claims that all earlier numbers are settled',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/sender/sends/sequencer-client.ts',
    find: 'settled: Math.min(known, extra.sequence - 1)',
    replace: 'settled: extra.sequence - 1'
  },
  {
    name: 'a sender requests the same number again after it was skipped',
    guarantee,
    scenario,
    file: 'src/delivery/sender/sends/sequencer-client.ts',
    find: "voids === 0 ? ''",
    replace: "voids >= 0 ? ''"
  },
  {
    name: 'a retried publication gets a second number',
    guarantee,
    scenario,
    file: 'src/consensus/core/state/sequences.ts',
    find: 'if (known !== undefined) return { again: known }',
    replace: ''
  },
  {
    name: 'a reader skips one entry after each batch',
    guarantee,
    scenario,
    soon: true,
    file: 'src/consensus/total-order/sequence-reader.ts',
    find: 'cursor.read(next)',
    replace: 'cursor.read(next + 1)'
  },
  {
    name: 'a subscription starts one entry too late',
    guarantee,
    scenario,
    file: 'src/consensus/total-order/sequence-reader.ts',
    find: 'return new SequenceCursor(last + 1, true)',
    replace: 'return new SequenceCursor(last + 2, true)'
  }
]
