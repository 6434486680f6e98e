import assert from 'node:assert/strict'
import { MAX_LIVES } from '../../../protocols/gossip/constants.ts'
import type { SealedPacket } from '../../../protocols/gossip/messages.ts'
import { type GossipEffect, type GossipInput, GossipMachine } from '../../../src/gossip/core/machine.ts'
import type { GossipOptions } from '../../../src/gossip/core/options.ts'
import { seeded } from '../../base/core/seeded.ts'

interface Member {
  machine: GossipMachine
  heard: { packet: SealedPacket; hops: number; at: number }[]
  /** ms of its next round. */
  due: number
}

/** Machines alone, in a network where a message takes a moment and a broadcast reaches whom it likes. */
class Network {
  readonly members: Member[]
  now = 0
  /** Frames by kind, and packets among them. */
  readonly sent: Record<string, number> = {}
  readonly #random = seeded(1)
  readonly #under: { at: number; to: number; input: GossipInput }[] = []
  #number = 0

  constructor(size: number, options: Partial<GossipOptions> = {}) {
    this.members = Array.from({ length: size }, () => ({
      machine: new GossipMachine(options, this.#random),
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
      else if (effect.kind === 'wake') member.due = Math.min(member.due, this.now + effect.after)
      else if (effect.kind === 'send') {
        const { to, message } = effect
        this.sent[message.kind] = (this.sent[message.kind] ?? 0) + 1
        this.#under.push({ at: this.now + 5, to: Number(to), input: { kind: 'receive', from: String(i), message } })
      }
    }
  }

  /** Plays everything until then, in its order. */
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
  it('reaches two hundred nodes without any broadcast, in a time that grows with their logarithm', () => {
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

  it('finds whom the broadcast missed within a round or two, and sends the rumour to nobody else', () => {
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

  it('asks for what is missing and nothing else, however much lives', () => {
    const network = new Network(2)
    for (let i = 0; i < 500; i++) network.spread(network.packet(), i % 100 === 50 ? [] : [1])
    network.advance(3_000)
    assert.equal(network.members[1]!.heard.length, 500)
    assert.equal(network.sent['packet'], 5)
  })

  it('falls silent once nothing lives, and hands on nothing that is dead', () => {
    const network = new Network(10)
    network.spread(network.packet(100, 2_000), everybody(10))
    network.advance(10_000)
    const before = { ...network.sent }
    network.advance(60_000)
    assert.deepEqual(network.sent, before)
    assert.deepEqual([...network.members[3]!.machine.living(network.now)], [])
    // Who was away for that time hears nothing of it.
    network.members[0]!.machine = new GossipMachine({}, seeded(2))
    network.give(0, { kind: 'listen' })
    network.advance(5_000)
    assert.equal(network.members[0]!.heard.length, 1)
  })

  it('gives who begins to listen what lives already', () => {
    const network = new Network(10)
    network.spread(network.packet(), [1, 2, 3, 4, 5, 6, 7, 8])
    network.advance(600)
    const heard = network.members[9]!.heard.length
    network.give(9, { kind: 'listen' })
    network.advance(50)
    assert.equal(Math.max(heard, network.members[9]!.heard.length), 1)
  })

  it('takes each packet once, and remembers a life in one range however much it spreads', () => {
    const network = new Network(2)
    const packets = Array.from({ length: 2_000 }, () => network.packet(10, 500))
    for (const packet of packets)
      for (let twice = 0; twice < 2; twice++) network.give(1, { kind: 'heard', packet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 2_000)
    network.advance(10_000)
    for (const packet of packets) network.give(1, { kind: 'heard', packet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 2_000)
  })

  it('does not believe that a rumour is over and was heard', () => {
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

  it('keeps within its bytes, at the cost of whoever takes most', () => {
    const network = new Network(2, { maxBytes: 100_000 })
    const quiet = { ...network.packet(5_000), origin: 'quiet' }
    const forgotten: number[] = []
    const effects: GossipEffect[] = []
    const { machine } = network.members[1]!
    machine.handle({ kind: 'heard', packet: quiet, hops: 1, age: 0 }, 0, effects)
    // It does not help to begin a life for each.
    for (let life = 0; life < 1_000; life++)
      machine.handle({ kind: 'heard', packet: { ...network.packet(1_000), life }, hops: 1, age: 0 }, 0, effects)
    for (const effect of effects) if (effect.kind === 'forgotten') forgotten.push(effect.packets)
    const living = [...machine.living(0)]
    assert.equal(living.length + forgotten.reduce((a, b) => a + b, 0), 1_001)
    assert.ok(living.length * 1_000 <= 100_000 && living.length > 70)
    assert.ok(living.some(({ packet }) => packet.origin === 'quiet'))
  })

  it('remembers a bounded number of lives, at the cost of whoever has most', () => {
    const network = new Network(2)
    const quiet = { ...network.packet(), origin: 'quiet' }
    network.give(1, { kind: 'heard', packet: quiet, hops: 1, age: 0 })
    const forgotten: GossipEffect[] = []
    for (let life = 1; life <= MAX_LIVES + 10; life++) {
      const input: GossipInput = { kind: 'heard', packet: { ...network.packet(), life, number: 1 }, hops: 1, age: 0 }
      network.members[1]!.machine.handle(input, 0, forgotten)
    }
    const living = [...network.members[1]!.machine.living(0)]
    assert.ok(living.some(({ packet }) => packet.origin === 'quiet'))
    assert.equal(living.length, MAX_LIVES)
    assert.equal(forgotten.filter(({ kind }) => kind === 'forgotten').length, 11)
    network.give(1, { kind: 'heard', packet: quiet, hops: 1, age: 0 })
    assert.equal(network.members[1]!.heard.length, 1)
  })
})
