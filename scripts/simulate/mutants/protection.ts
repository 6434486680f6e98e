/** Mutants of group keys, replay windows and secure channels. */

import type { Mutant } from './types.ts'

const guarantee = 'protected messages stay protected'

export const protection: readonly Mutant[] = [
  {
    name: 'the group key is not rotated when a reader leaves',
    guarantee,
    scenario: 'group-keys',
    soon: true,
    file: 'src/security/sealed/core/group-keys.ts',
    find: 'if (this.#current.get(group)?.readers.has(nameOf(reader))) this.#current.delete(group)',
    replace: 'void group'
  },
  {
    name: 'a key request is never retried',
    guarantee,
    scenario: 'group-keys',
    soon: true,
    file: 'src/security/sealed/core/retrying-calls.ts',
    find: 'else if (call.due <= now) this.#send(name, call, now, sink)',
    replace: 'else call.due = Number.POSITIVE_INFINITY'
  },
  {
    name: 'only the first reader of a group key is recorded',
    guarantee,
    scenario: 'group-keys',
    file: 'src/security/sealed/core/group-keys.ts',
    find: 'if (current?.id === id) current.readers.set(nameOf(reader), reader)',
    replace: 'if (current?.id === id && current.readers.size === 0) current.readers.set(nameOf(reader), reader)'
  },
  {
    name: 'a signed packet is accepted regardless of its age',
    guarantee,
    scenario: 'protected-topics',
    soon: true,
    file: 'src/pubsub/broadcast/core/replay-window.ts',
    find: 'return time >= this.earliest(now) && time <= now + this.#lead',
    replace: 'return time <= now + this.#lead'
  },
  {
    name: "the replay window ignores publishers' clock lead after a restart",
    guarantee,
    scenario: 'protected-topics',
    file: 'src/pubsub/broadcast/core/replay-window.ts',
    find: 'this.#floor = Math.max(this.#floor, now + lead)',
    replace: 'this.#floor = Math.max(this.#floor, now)'
  },
  {
    name: 'two agents keep their shared secret after their keys change',
    guarantee,
    scenario: 'protected-messages',
    file: 'src/security/channel/shared-secrets.ts',
    find: 'return this.#cached(this.#made, pair,',
    replace: 'return this.#cached(this.#made, peer.agent + peer.peer,'
  },
  {
    name: 'a secure channel outlives its keys',
    guarantee,
    scenario: 'protected-messages',
    file: 'src/security/channel/secured-link.ts',
    find: "if (session === undefined) return 'good'",
    replace: "return 'good'"
  }
]
