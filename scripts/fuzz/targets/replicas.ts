/** Fuzz targets for replicated commands. Every replica applies them, so one exception would stop the whole group. */

import { isDeepStrictEqual } from 'node:util'
import { encodeCommand } from '../../../src/consensus/core/state/command.ts'
import { DeliveryLog, lockOf } from '../../../src/consensus/core/state/delivery-log.ts'
import { keyValue } from '../../../src/consensus/core/state/key-value.ts'
import { Locks } from '../../../src/consensus/core/state/locks.ts'
import { MemberRegistry } from '../../../src/consensus/core/state/member-registry.ts'
import { ReplicatedState } from '../../../src/consensus/core/state/replicated-state.ts'
import { Sequences } from '../../../src/consensus/core/state/sequences.ts'
import { type Target, target, Unequal } from './target.ts'

function replica(): ReplicatedState {
  const locks = new Locks()
  const [deliveries, sequences, members] = [new DeliveryLog(locks), new Sequences(), new MemberRegistry()]
  return new ReplicatedState({ machine: keyValue(), locks, deliveries, sequences, members })
}

/** Encodes commands, each with a two-byte length prefix. */
function log(...commands: readonly [part: string, body: unknown][]): Uint8Array {
  const entries = commands.map(([part, body]) => encodeCommand({ session: 0, number: 0, oldest: 0, part, body }))
  return Buffer.concat(entries.flatMap((entry) => [Uint8Array.of(entry.length >> 8, entry.length), entry]))
}

function* entriesOf(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0, end = 0; at + 2 <= bytes.length; at = end) {
    end = at + 2 + ((bytes[at]! << 8) | bytes[at + 1]!)
    yield bytes.subarray(at + 2, end)
  }
}

export const replicas: readonly Target[] = [
  target({
    name: 'consensus log',
    read(input) {
      const state = replica()
      let index = 0
      for (const entry of entriesOf(input)) state.apply(entry, { index: ++index, term: 1 })
      const snapshot = state.snapshot()
      const other = replica()
      other.restore(snapshot)
      if (!isDeepStrictEqual(other.snapshot(), snapshot)) throw new Unequal(snapshot, other.snapshot())
      return index
    },
    inputs: [
      log(['machine', { put: 'a', value: 1 }], ['machine', { compare: 'a', expected: 1, value: 2 }]),
      log(
        ['locks', { acquire: 'a', waiter: 'x', ttl: 5 }],
        ['locks', { renew: 'a', token: 1 }],
        ['locks', { release: 'a', token: 1 }]
      ),
      log(
        ['sequences', { next: 'a', id: 'one', data: 1 }],
        ['members', { joined: 'a', info: 1 }],
        ['members', { place: 'x', at: 'a' }]
      ),
      log(
        ['locks', { acquire: lockOf('s://a order-1'), waiter: 'x', ttl: 5 }],
        [
          'deliveries',
          { step: { delivery: 's://a order-1', token: 1, reads: [['a', 0]], changes: [['a', new Uint8Array(3)]] } }
        ]
      )
    ]
  })
]
