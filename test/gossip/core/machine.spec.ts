import assert from 'node:assert/strict'
import { ANY_TOPIC, MAX_EVICTED_TOPICS, MAX_LIVES } from '../../../protocols/gossip/constants.ts'
import type { Eviction, SealedPacket } from '../../../protocols/gossip/messages.ts'
import { MAX_MEMBERS } from '../../../protocols/overlay/constants.ts'
import { type GossipEffect, type GossipInput, GossipMachine } from '../../../src/gossip/core/machine.ts'
import type { GossipOptions } from '../../../src/gossip/core/options.ts'
import { seeded } from '../../base/core/seeded.ts'

interface Member {
  machine: GossipMachine
  heard: { packet: SealedPacket; hops: number; at: number }[]
  /** The evictions of its latest `gap` effect. */
  evicted?: readonly Eviction[]
  /** The time of its next round. */
  due: number
}

/** Bare state machines on a network with short delays and an unreliable broadcast. */
class Network {
  readonly members: Member[]
  now = 0
  /** Counts of sent frames and packets by kind. */
  readonly sent: Record<string, number> = {}
  readonly environment = { topicsOf: ({ origin }: SealedPacket) => [origin], wallTime: () => this.now }
  readonly #random = seeded(1)
  readonly #under: { at: number; to: number; input: GossipInput }[] = []
  #number = 0

  constructor(size: number, options: Partial<GossipOptions> = {}) {
    this.members = Array.from({ length: size }, () => ({
      machine: new GossipMachine(options, this.#random, this.environment),
      heard: [],
      due: Number.POSITIVE_INFINITY
    }))
  }

  packet(bytes = 100, ttl = 30_000, fanout = 3): SealedPacket {
    const number = ++this.#number
    return { origin: 'origin', life: 1, number, oldest: 1, time: 0, ttl, fanout, bytes: new Uint8Array(bytes) }
  }

  spread(packet: SealedPacket, reached: readonly number[] = []): void {
    this.give(0, { kind: 'spread', packet, audience: reached.length > 0 ? 'all' : 'none' })
    for (const i of reached) this.give(i, { kind: 'heard', packet, hops: 1, age: 0 })
  }

  give(i: number, input: GossipInput): void {
    const member = this.members[i]!
    const effects: GossipEffect[] = []
    member.machine.handle(input, this.now, effects)
    for (const effect of effects) {
      if (effect.kind === 'deliver') member.heard.push({ ...effect, at: this.now })
      else if (effect.kind === 'gap') member.evicted = effect.evicted
      else if (effect.kind === 'wake') member.due = Math.min(member.due, this.now + effect.after)
      else if (effect.kind === 'send') {
        const { to, message } = effect
        this.sent[message.kind] = (this.sent[message.kind] ?? 0) + 1
        this.#under.push({ at: this.now + 5, to: Number(to), input: { kind: 'receive', from: String(i), message } })
      }
    }
  }

  /** Runs all events up to that time. */
  advance(ms: number): void {
    for (const end = this.now + ms; ; ) {
      const arrival = this.#under[0]?.at ?? Number.POSITIVE_INFINITY
      const member = this.members.reduce((a, b) => (b.due < a.due ? b : a))
      const next = Math.min(arrival, member.due)
      if (next > end) {
        this.now = end
        return
      }
      this.now = next
      if (arrival <= member.due) {
        const { to, input } = this.#under.shift()!
        this.give(to, input)
      } else {
        member.due = Number.POSITIVE_INFINITY
        const i = this.members.indexOf(member)
        const peers = [...this.members.keys()].filter((peer) => peer !== i).map(String)
        this.give(i, { kind: 'round', peers })
      }
    }
  }

  get reached(): number {
    return this.members.filter(({ heard }) => heard.length > 0).length
  }
}

const everybody = (size: number): number[] => Array.from({ length: size - 1 }, (_, i) => i + 1)

describe('gossip', () => {
  it('reaches 200 nodes in logarithmic time without a broadcast [slow]', () => {
    const network = new Network(200)
    network.spread(network.packet())
    network.advance(1_500)
    assert.ok(network.reached > 180, `${network.reached} reached`)
    network.advance(5_000)
    assert.equal(network.reached, 200)
    assert.ok(network.members.every(({ heard }) => heard.length === 1))
    const hops = network.members.map(({ heard }) => heard[0]!.hops)
    assert.ok(Math.max(...hops) <= 12, `${Math.max(...hops)} hops`)
  })

  it('repairs only the nodes that the broadcast missed, within two rounds', () => {
    const network = new Network(50)
    const missed = new Set([7, 21, 40])
    network.spread(
      network.packet(),
      everybody(50).filter((i) => !missed.has(i))
    )
    assert.equal(network.reached, 47)
    network.advance(2_500)
    assert.equal(network.reached, 50)
    assert.ok(network.sent['packet']! <= missed.size + 1, `${network.sent['packet']} packets`)
  })

  it('transfers only missing packets', () => {
    const network = new Network(2)
    for (let i = 0; i < 500; i++) network.spread(network.packet(), i % 100 === 50 ? [] : [1])
    network.advance(3_000)
    assert.equal(network.members[1]!.heard.length, 500)
    assert.equal(network.sent['packet'], 5)
  })

  it('stops sending once all rumours have expired', () => {
    const network = new Network(10)
    network.spread(network.packet(100, 2_000), everybody(10))
    network.advance(10_000)
    const before = { ...network.sent }
    network.advance(60_000)
    assert.deepEqual(network.sent, before)
    assert.deepEqual([...network.members[3]!.machine.unexpired(network.now)], [])
    // A node that was away for the whole TTL never gets it.
    network.members[0]!.machine = new GossipMachine({}, seeded(2), network.environment)
    network.give(0, { kind: 'listen' })
    network.advance(5_000)
    assert.equal(network.members[0]!.heard.length, 1)
  })

  it('fetches unexpired rumours for a new listener', () => {
    const network = new Network(10)
    network.spread(network.packet(), [1, 2, 3, 4, 5, 6, 7, 8])
    network.advance(600)
    const heard = network.members[9]!.heard.length
    network.give(9, { kind: 'listen' })
    network.advance(50)
    assert.equal(Math.max(heard, network.members[9]!.heard.length), 1)
  })

  it('deduplicates packets with one range per incarnation', () => {
    const network = new Network(2)
    const packets = Array.from({ length: 2_000 }, () => network.packet(10, 500))
    for (const packet of packets)
      for (let twice = 0; twice < 2; twice++) network.give(1, { kind: 'heard', packet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 2_000)
    network.advance(10_000)
    for (const packet of packets) network.give(1, { kind: 'heard', packet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 2_000)
  })

  it("does not mark a packet as seen on a relay's claim that it expired", () => {
    const network = new Network(2)
    const packet = network.packet()
    const relayed = (age: number): GossipInput => {
      return { kind: 'receive', from: '0', message: { kind: 'packet', packet, hops: 1, age } }
    }
    network.give(1, relayed(packet.ttl))
    assert.equal(network.members[1]!.heard.length, 0)
    network.give(1, relayed(10))
    assert.equal(network.members[1]!.heard.length, 1)
  })

  it("evicts the largest origin's packets at the byte limit", () => {
    const network = new Network(2, { maxBytes: 100_000 })
    const quiet = { ...network.packet(5_000), origin: 'quiet' }
    const forgotten: number[] = []
    const effects: GossipEffect[] = []
    const { machine } = network.members[1]!
    machine.handle({ kind: 'heard', packet: quiet, hops: 1, age: 0 }, 0, effects)
    // A new incarnation per packet does not evade the limit.
    for (let life = 0; life < 1_000; life++)
      machine.handle({ kind: 'heard', packet: { ...network.packet(1_000), life }, hops: 1, age: 0 }, 0, effects)
    for (const effect of effects) if (effect.kind === 'forgotten') forgotten.push(effect.packets)
    const living = [...machine.unexpired(0)]
    assert.equal(living.length + forgotten.reduce((a, b) => a + b, 0), 1_001)
    assert.ok(living.length * 1_000 <= 100_000 && living.length > 70)
    assert.ok(living.some(({ packet }) => packet.origin === 'quiet'))
  })

  it('tells every node of an evicted topic until its rumour expires, although the remaining packets end earlier', () => {
    const network = new Network(5, { maxBytes: 10_000 })
    network.spread(network.packet(6_000, 60_000))
    network.spread(network.packet(6_000, 1))
    network.advance(30_000)
    for (const member of network.members) assert.deepEqual(member.evicted, [['origin', 60_000]])
    network.advance(31_000)
    for (const { due } of network.members) assert.equal(due, Number.POSITIVE_INFINITY)
  })

  it('reports every topic as evicted if there are too many for a digest', () => {
    const network = new Network(2, { maxBytes: 10_000 })
    for (let i = 0; i < MAX_EVICTED_TOPICS + 5; i++) network.spread({ ...network.packet(6_000), origin: `topic-${i}` })
    network.advance(5_000)
    for (const member of network.members) assert.deepEqual(member.evicted, [[ANY_TOPIC, 30_000]])
  })

  it('keeps a rumour from every member of the largest view, after a restart of half of them', () => {
    const network = new Network(2)
    for (let life = 0; life < 1.5 * MAX_MEMBERS; life++) {
      const packet = { ...network.packet(), origin: `node-${life % MAX_MEMBERS}`, life, number: 1 }
      network.members[1]!.machine.handle({ kind: 'heard', packet, hops: 1, age: 0 }, 0, [])
    }
    assert.equal([...network.members[1]!.machine.unexpired(0)].length, 1.5 * MAX_MEMBERS)
  })

  it("evicts the largest origin's incarnations at their limit", () => {
    const network = new Network(2)
    const quiet = { ...network.packet(), origin: 'quiet' }
    network.give(1, { kind: 'heard', packet: quiet, hops: 1, age: 0 })
    const forgotten: GossipEffect[] = []
    for (let life = 1; life <= MAX_LIVES + 10; life++) {
      const input: GossipInput = { kind: 'heard', packet: { ...network.packet(), life, number: 1 }, hops: 1, age: 0 }
      network.members[1]!.machine.handle(input, 0, forgotten)
    }
    const living = [...network.members[1]!.machine.unexpired(0)]
    assert.ok(living.some(({ packet }) => packet.origin === 'quiet'))
    assert.equal(living.length, MAX_LIVES)
    assert.equal(forgotten.filter(({ kind }) => kind === 'forgotten').length, 11)
    network.give(1, { kind: 'heard', packet: quiet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 1)
  })
})
