import type { Mutant } from './types.ts'

const promise = 'dead letters are never lost'
const scenario = 'durable'

export const deadLetters: readonly Mutant[] = [
  {
    name: 'the letters of a former life are not taken up',
    promise,
    scenario,
    soon: true,
    file: 'src/delivery/sender/dead-letter-store.ts',
    find: 'this.putBack({ id, record, body, agent, name: nameOf(Draft.of(message.outgoing())), claim, peer, coordinated })',
    replace: ''
  },
  {
    name: 'a letter takes the place of one of a former life',
    promise,
    scenario,
    file: 'src/delivery/sender/dead-letter-store.ts',
    find: 'this.#last = Math.max(this.#last, parseInt(record.slice(PREFIX.length), 16))',
    replace: ''
  },
  {
    name: 'a letter is kept in memory only',
    promise,
    scenario,
    soon: true,
    file: 'src/delivery/sender/dead-letter-store.ts',
    find: 'changes.push(...others, { key: record, value: encodeDeadLetter({ ...head, id }, draft) })',
    replace: 'changes.push(...others)'
  },
  {
    name: 'a message leaves the outbox before it is a letter',
    promise,
    scenario,
    file: 'src/delivery/sender/dead-letters.ts',
    find: "const others: Change[] = record === '' ? [] : [{ key: attemptKey(record), value: undefined }]",
    replace:
      "if (record !== '') await this.#components.store().write([{ key: record, value: undefined }])\n      const others: Change[] = []"
  },
  {
    name: 'a replay takes the letter off the disk before the message is on it',
    promise,
    scenario,
    file: 'src/delivery/sender/dead-letters.ts',
    find: 'if (template.durable) {',
    replace: 'if (template.durable === null) {'
  },
  {
    name: 'the number of a letter is given up',
    promise,
    scenario,
    soon: true,
    file: 'src/delivery/sender/dispatcher.ts',
    find: 'void this.#components.deadLetter(trackedSend, final, why)',
    replace:
      'this.#components.numbers.release(trackedSend)\n    void this.#components.deadLetter(trackedSend, final, why)'
  }
]
