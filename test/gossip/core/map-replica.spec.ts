import assert from 'node:assert/strict'
import { encodeGossip } from '../../../protocols/gossip/codec.ts'
import type { MapMessage } from '../../../protocols/gossip/messages.ts'
import { MapReplica, type ReplicaEffect, type ReplicaInput } from '../../../src/gossip/core/map-replica.ts'
import { ObservedRemoveMap } from '../../../src/gossip/core/observed-remove-map.ts'
import { seeded } from '../../base/core/seeded.ts'

/** Two named replicas and their messages. */
class Pair {
  readonly maps: Record<string, ObservedRemoveMap>
  readonly sent: MapMessage[] = []
  readonly caughtUp: string[] = []
  readonly replicas: Record<string, MapReplica>

  constructor(a: ObservedRemoveMap, b: ObservedRemoveMap) {
    this.maps = { a, b }
    this.replicas = { a: new MapReplica('m', a, seeded(1)), b: new MapReplica('m', b, seeded(2)) }
  }

  /** Runs until no message is left. */
  give(name: string, input: ReplicaInput): void {
    const under = [{ to: name, input }]
    for (const { to, input } of under) {
      assert.ok(under.length < 10_000, 'they never end')
      const effects: ReplicaEffect[] = []
      this.replicas[to]!.handle(input, 0, effects)
      for (const effect of effects) {
        if (effect.kind === 'caught-up') this.caughtUp.push(to)
        else {
          this.sent.push(effect.message)
          under.push({ to: effect.to, input: { kind: 'receive', from: to, message: effect.message } })
        }
      }
    }
  }
}

function filled(writer: string, keys: number, bytes: number): ObservedRemoveMap {
  const map = new ObservedRemoveMap()
  for (let i = 0; i < keys; i++) map.write(writer, `${writer}-${i}`, new Uint8Array(bytes).fill(i), i)
  return map
}

describe('replicas of a map', () => {
  it('exchange one message if they are equal and confirmed', () => {
    const pair = new Pair(filled('x', 100, 10), filled('x', 100, 10))
    pair.give('a', { kind: 'round', peers: ['b'] })
    pair.give('a', { kind: 'round', peers: ['b'] })
    assert.deepEqual(
      pair.sent.map(({ kind }) => kind),
      ['map-compare', 'map-confirm', 'map-compare']
    )
  })

  it('exchange missing writes and deletions in one comparison', () => {
    const pair = new Pair(filled('x', 300, 10), filled('x', 300, 10))
    const { a, b } = pair.maps as { a: ObservedRemoveMap; b: ObservedRemoveMap }
    a.write('a', 'x-1', undefined, 1)
    a.write('a', 'new', Uint8Array.of(1), 1)
    b.write('b', 'x-2', undefined, 1)
    pair.give('a', { kind: 'round', peers: ['b'] })
    assert.equal(a.sum, b.sum)
    assert.deepEqual([a.size, b.size], [299, 299])
    const cells = pair.sent.flatMap((message) => (message.kind === 'map-changes' ? message.changes : []))
    assert.deepEqual(
      cells.map(({ key }) => key),
      ['new']
    )
  })

  it('transfer a large map in bounded frames and report completion', () => {
    const pair = new Pair(new ObservedRemoveMap(), filled('x', 2_000, 3_000))
    pair.give('a', { kind: 'fetch', of: 'b' })
    assert.equal(pair.maps['a']!.sum, pair.maps['b']!.sum)
    assert.equal(pair.caughtUp.filter((name) => name === 'a').length, 1)
    assert.ok(pair.sent.filter(({ kind }) => kind === 'map-digest').length > 4)
    for (const message of pair.sent) {
      if (message.kind !== 'map-changes') continue
      const bytes = message.changes.reduce((sum, { cell }) => sum + cell!.value.length, 0)
      assert.ok(bytes <= 52_000, `${bytes} bytes`)
    }
  })

  it('stop exchanging when one is full', () => {
    const small = new ObservedRemoveMap(undefined, { writes: 10, bytes: 100_000 })
    const pair = new Pair(small, filled('x', 2_000, 3_000))
    pair.give('a', { kind: 'fetch', of: 'b' })
    assert.equal(small.size, 10)
    assert.equal(pair.maps['b']!.size, 2_000)
  })

  it('confirm a version only once they have all of it', () => {
    const pair = new Pair(filled('x', 2_000, 3_000), new ObservedRemoveMap())
    const a = pair.replicas['a']!
    pair.give('a', { kind: 'offer', to: 'b' })
    assert.deepEqual([a.confirmed, pair.maps['b']!.size], [a.version, 2_000])
    const full = new Pair(filled('x', 20, 1), new ObservedRemoveMap(undefined, { writes: 10, bytes: 1_000 }))
    full.give('a', { kind: 'offer', to: 'b' })
    assert.equal(full.replicas['a']!.confirmed, 0)
  })

  it('ignore the answer to a replica that was closed', () => {
    const pair = new Pair(filled('x', 10, 1), filled('x', 10, 1))
    pair.give('a', { kind: 'fetch', of: 'b' })
    const message = pair.sent.find(({ kind }) => kind === 'map-census')!
    const reopened = new ObservedRemoveMap()
    const effects: ReplicaEffect[] = []
    new MapReplica('m', reopened, seeded(3)).handle({ kind: 'receive', from: 'b', message }, 0, effects)
    assert.deepEqual([effects, reopened.sum], [[], new ObservedRemoveMap().sum])
  })

  it('transfer a map of more writers than a frame names, and then compare it without them [slow]', () => {
    const pair = new Pair(new ObservedRemoveMap(), new ObservedRemoveMap())
    const { a, b } = pair.maps as { a: ObservedRemoveMap; b: ObservedRemoveMap }
    for (let i = 0; i < 12_000; i++) b.write(`peer/${i}/${i + 1}`, `key-${i % 6_000}`, Uint8Array.of(1), i)
    for (let i = 0; i < 20 && !pair.caughtUp.includes('a'); i++) pair.give('a', { kind: 'fetch', of: 'b' })
    assert.deepEqual([a.size, a.sum], [6_000, b.sum])
    const exchange = (): number => {
      for (const name of 'abab') pair.give(name, { kind: 'round', peers: [] })
      b.join(a.write('active', 'tick', Uint8Array.of(1), 1)!)
      a.write('active', 'tick', Uint8Array.of(2), 2)
      pair.sent.length = 0
      pair.give('a', { kind: 'round', peers: ['b'] })
      assert.equal(a.sum, b.sum)
      return pair.sent.reduce((bytes, message) => bytes + encodeGossip(message).body.length, 0)
    }
    assert.ok(exchange() < 8_000)
  })
})
