/** Mutants of per-key ordering. */

import type { Mutant } from './types.ts'

const guarantee = 'messages with one key stay in order'
const scenario = 'key-order'

export const keyOrder: readonly Mutant[] = [
  {
    name: 'the scheduler ignores keys',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/core/key-order.ts',
    find: 'if (item.order === undefined) return true',
    replace: 'if (item.order !== null) return true'
  },
  {
    name: 'messages with one key are sent in reverse order',
    guarantee,
    scenario,
    file: 'src/delivery/core/key-order.ts',
    find: 'lane.line.push(item)',
    replace: 'lane.line.unshift(item)'
  },
  {
    name: 'the outbox is restored in reverse order',
    guarantee,
    scenario,
    file: 'src/delivery/sender/delivery-service.ts',
    find: 'this.#dispatcher.resume(sends)',
    replace: 'this.#dispatcher.resume(sends.reverse())'
  },
  {
    name: 'outbox keys are not padded, so they sort incorrectly',
    guarantee,
    scenario,
    file: 'src/delivery/sender/outbox/outbox-store.ts',
    find: 'String.fromCharCode(...codes)',
    replace: 'PREFIX + n.toString(16)'
  },
  {
    name: 'a restored message loses its key',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/sender/sends/tracked-send-factory.ts',
    find: 'const { key } = draft.extra ?? {}',
    replace: 'const key = undefined'
  },
  {
    name: 'a message that waits for its receiver is overtaken by the next',
    guarantee,
    scenario,
    file: 'src/delivery/sender/dispatcher.ts',
    find: 'send.draft = undefined\n    }\n    this.#scheduler.suspend(send)',
    replace:
      'send.draft = undefined\n    }\n    if (delay === undefined) {\n      this.#scheduler.ended(send)\n      send.order = undefined\n    }\n    this.#scheduler.suspend(send)'
  },
  {
    name: 'a receiver handles two messages with one key concurrently',
    guarantee,
    scenario,
    soon: true,
    file: 'src/delivery/core/keyed-serial-queue.ts',
    find: 'if (this.#busy.has(key)) {',
    replace: 'if (this.#busy.size < 0) {'
  }
]
