import type { Mutant } from './types.ts'

const promise = 'what is protected stays so'

export const protection: readonly Mutant[] = [
  {
    name: 'whoever leaves a topic keeps its key',
    promise,
    scenario: 'group-keys',
    soon: true,
    file: 'src/security/sealed/core/group-keys.ts',
    find: 'if (this.#current.get(group)?.readers.has(nameOf(reader))) this.#current.delete(group)',
    replace: 'void group'
  },
  {
    name: 'a question for a key is asked once',
    promise,
    scenario: 'group-keys',
    soon: true,
    file: 'src/security/sealed/core/retrying-calls.ts',
    find: 'else if (call.due <= now) this.#send(name, call, now, sink)',
    replace: 'else call.due = Number.POSITIVE_INFINITY'
  },
  {
    name: 'a key goes out before it is known who has it',
    promise,
    scenario: 'group-keys',
    file: 'src/security/sealed/core/group-keys.ts',
    find: 'if (current?.id === id) current.readers.set(nameOf(reader), reader)',
    replace: 'if (current?.id === id && current.readers.size === 0) current.readers.set(nameOf(reader), reader)'
  },
  {
    name: 'whatever is signed is believed, however old',
    promise,
    scenario: 'protected-topics',
    soon: true,
    file: 'src/pubsub/core/replay-window.ts',
    find: 'return time >= Math.max(this.#floor, now - this.#validity) && time <= now + this.#lead',
    replace: 'return time <= now + this.#lead'
  },
  {
    name: 'a node that starts again has forgotten how far ahead publishers were',
    promise,
    scenario: 'protected-topics',
    file: 'src/pubsub/core/replay-window.ts',
    find: 'this.#floor = Math.max(this.#floor, now + lead)',
    replace: 'this.#floor = Math.max(this.#floor, now)'
  },
  {
    name: 'two agents keep their secret though their keys have changed',
    promise,
    scenario: 'protected-messages',
    file: 'src/security/channel/shared-secrets.ts',
    find: 'return this.#cached(this.#made, pair,',
    replace: 'return this.#cached(this.#made, peer.agent + peer.peer,'
  },
  {
    name: 'a channel outlives the keys that it began with',
    promise,
    scenario: 'protected-messages',
    file: 'src/security/channel/secured-link.ts',
    find: "if (session === undefined) return 'good'",
    replace: "return 'good'"
  }
]
