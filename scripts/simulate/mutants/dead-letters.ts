/** Mutants of dead-letter storage and replay. */

import type { Mutant } from './types.ts'

const guarantee = 'dead letters are never lost'
const scenario = 'durable'

export const deadLetters: readonly Mutant[] = [
  {
    name: 'dead letters are not loaded after a restart',
    guarantee,
    scenario,
    soon: true,
    seed: 3,
    // The outbox must still learn which records belong to letters, or it would resend them and hide the loss.
    file: 'src/delivery/sender/delivery-service.ts',
    find: 'const bodies = this.#deadLetterStore.bodies()',
    replace:
      'const bodies = this.#deadLetterStore.bodies()\n    for (const { id } of this.#deadLetterStore.list(undefined)) this.#deadLetterStore.take(id)'
  },
  {
    name: 'a new dead letter overwrites one from before a restart',
    guarantee,
    scenario,
    file: 'src/delivery/sender/dead-letters/dead-letter-store.ts',
    find: 'this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))',
    replace: ''
  },
  {
    name: 'a dead letter is kept only in memory',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/sender/dead-letters/dead-letter-store.ts',
    find: 'changes.push(...others, { key: record, value: encodeDeadLetter({ ...head, id }, draft) })',
    replace: 'changes.push(...others)'
  },
  {
    name: 'a message leaves the outbox before its dead letter is stored',
    guarantee,
    scenario,
    file: 'src/delivery/sender/dead-letters/dead-letters.ts',
    find: "const others: Change[] = record === '' ? [] : [{ key: attemptKey(record), value: undefined }]",
    replace:
      "if (record !== '') await this.#components.store().write([{ key: record, value: undefined }])\n      const others: Change[] = []"
  },
  {
    name: 'a replay deletes the dead letter before the message is stored',
    guarantee,
    scenario,
    file: 'src/delivery/sender/dead-letters/dead-letters.ts',
    find: 'if (template.durable) {',
    replace: 'if (template.durable === null) {'
  },
  {
    name: 'the sequence number of a dead letter is released',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/sender/local-outbox.ts',
    find: 'const kept = await this.#components.deadLetter(',
    replace: 'this.#components.numbers.release(numbering)\n    const kept = await this.#components.deadLetter('
  }
]
