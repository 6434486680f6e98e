import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import fc from 'fast-check'
import { ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { compress } from '../../../protocols/envelope/header/compression.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { decodeGossip, encodeGossip } from '../../../protocols/gossip/codec.ts'
import { BUCKETS, FRAME } from '../../../protocols/gossip/constants.ts'
import { EXTENTS, type GossipMessage, type Packet, type SealedPacket } from '../../../protocols/gossip/messages.ts'
import { BatchWriter, openPacket, packetToSign, readRumours, sealPacket } from '../../../protocols/gossip/packet.ts'

const head: Packet = { origin: 'peer', life: 7, number: 3, oldest: 2, time: 1_000, ttl: 30_000, fanout: 3 }
const signature = new Uint8Array(64).fill(9)

function packetOf(rumours: readonly (readonly [topic: string, message: Uint8Array])[]): Uint8Array {
  const batch = new BatchWriter()
  for (const rumour of rumours) batch.add(...rumour)
  return sealPacket(packetToSign(head, batch.finish()), signature)
}

function rumoursOf(packet: SealedPacket): (readonly [string, Uint8Array])[] {
  const rumours: (readonly [string, Uint8Array])[] = []
  readRumours(packet, (topic, message) => rumours.push([topic, Uint8Array.from(message)]))
  return rumours
}

const dot = fc.record({ writer: fc.string({ maxLength: 20 }), number: fc.integer({ min: 1, max: 2 ** 40 }) })
const key = fc.string({ minLength: 1, maxLength: 20 })
const change = fc
  .record({
    key,
    cell: fc.option(fc.record({ dot, time: fc.nat(), value: fc.uint8Array() }), { nil: undefined }),
    over: fc.array(dot)
  })
  .map(({ key, cell, over }) => ({ key, cell: cell && { key, ...cell.dot, time: cell.time, value: cell.value }, over }))
const ranges = fc
  .uniqueArray(fc.integer({ min: 1, max: 500 }), { maxLength: 12 })
  .map((numbers) => numbers.sort((a, b) => a - b).flatMap((number) => [3 * number, 3 * number + 1]))
const seen = fc.array(fc.tuple(fc.string({ maxLength: 20 }), ranges))
const buckets = fc
  .uniqueArray(fc.record({ bucket: fc.integer({ min: 0, max: BUCKETS - 1 }), dots: fc.array(dot) }), {
    selector: ({ bucket }) => bucket
  })
  .map((rows) => rows.sort((a, b) => a.bucket - b.bucket))
const map = fc.constant('last-writer-wins-map/flags')
const sum = fc.nat()
const sums = fc.array(sum, { minLength: BUCKETS, maxLength: BUCKETS })
const message: fc.Arbitrary<GossipMessage> = fc.oneof(
  fc.record({ kind: fc.constant('compare' as const), sum }),
  fc.record({
    kind: fc.constant('digest' as const),
    reply: fc.boolean(),
    stopping: fc.boolean(),
    lives: fc.array(fc.record({ origin: fc.string({ maxLength: 60 }), life: fc.nat(), heard: ranges })),
    evicted: fc.array(fc.tuple(fc.string({ maxLength: 60 }), fc.nat()))
  }),
  fc.record({ kind: fc.constant('map-compare' as const), map, sum, version: sum }),
  fc.record({ kind: fc.constant('map-confirm' as const), map, version: sum }),
  fc.record({
    kind: fc.constant('map-digest' as const),
    map,
    seen,
    reply: fc.boolean(),
    token: sum,
    floor: sum,
    sums,
    rest: fc.oneof(sums, fc.tuple(sum))
  }),
  fc.record({ kind: fc.constant('map-changes' as const), map, changes: fc.array(change) }),
  fc.record({
    kind: fc.constant('map-census' as const),
    map,
    seen,
    token: sum,
    version: sum,
    floor: sum,
    ready: fc.boolean(),
    changedAt: sum,
    extent: fc.constantFrom(...EXTENTS),
    buckets
  })
)

describe('the gossip codec', () => {
  it('round-trips every frame [slow]', () => {
    fc.assert(
      fc.property(message, (sent) => {
        const { kind, body } = encodeGossip(sent)
        assert.deepEqual(decodeGossip(kind, body), structuredClone(sent))
      }),
      { numRuns: 500 }
    )
  })

  it('round-trips packets and compresses them when worthwhile', () => {
    const like = Buffer.from('the same again and again, '.repeat(20))
    const rumours = Array.from({ length: 50 }, (_, i) => [`config.${i % 3}`, Uint8Array.from(like)] as const)
    const bytes = packetOf(rumours)
    assert.ok(bytes.length < 1_000, `${bytes.length} bytes`)
    const { kind, body } = encodeGossip({ kind: 'packet', packet: { ...head, bytes }, hops: 2, age: 17.2 })
    const relayed = decodeGossip(kind, body)
    assert.ok(relayed.kind === 'packet')
    const { signed: _, signature: __, ...packet } = openPacket(bytes)
    assert.deepEqual({ ...packet, hops: relayed.hops, age: relayed.age }, { ...head, bytes, hops: 2, age: 18 })
    assert.deepEqual(rumoursOf(relayed.packet), rumours)
    const few = [['a', Uint8Array.of(1)]] as const
    assert.deepEqual(rumoursOf(openPacket(packetOf(few))), few)
  })

  it('rejects invalid frames only with ERR_MALFORMED or ERR_PROTOCOL [slow]', () => {
    const refusal = /^ERR_(MALFORMED|PROTOCOL)$/
    const kinds = fc.constantFrom(...Object.values(FRAME), 0x6f)
    const read = (kind: number, body: Uint8Array): void => {
      try {
        const decoded = decodeGossip(kind, body)
        if (decoded.kind === 'packet') rumoursOf(decoded.packet)
      } catch (error) {
        assert.match(String((error as MeshError).code), refusal)
      }
    }
    fc.assert(fc.property(kinds, fc.uint8Array({ maxLength: 200 }), read), { numRuns: 3_000 })
    const mangled = fc.tuple(message, fc.nat(), fc.nat(255)).map(([sent, at, byte]) => {
      const { kind, body } = encodeGossip(sent)
      const bytes = Uint8Array.from(body)
      bytes[at % bytes.length] = byte
      return [kind, bytes] as const
    })
    fc.assert(
      fc.property(mangled, ([kind, body]) => read(kind, body)),
      { numRuns: 3_000 }
    )
  })

  it('rejects a census with a duplicate bucket', () => {
    const bucket = { bucket: 7, dots: [] }
    const census = {
      kind: 'map-census',
      map: 'm',
      token: 1,
      version: 0,
      ready: true,
      changedAt: 0,
      floor: 0,
      seen: [],
      extent: 'whole',
      buckets: [bucket, bucket]
    } as const
    const { kind, body } = encodeGossip(census)
    assert.throws(() => decodeGossip(kind, body), { code: 'ERR_MALFORMED' })
  })

  it('rejects a batch that decompresses beyond its limit', () => {
    const bomb = compress(Buffer.concat(new Array(100).fill(randomBytes(1_000))), 'zstd')!
    const writer = new ByteWriter().text('peer').number(7).number(3).number(2).number(1_000).number(1_000).number(3)
    const packet = openPacket(sealPacket(writer.number(1).bytes(bomb).finish(), signature))
    assert.ok(packet.bytes.length < 2_000)
    assert.throws(() => rumoursOf(packet), { code: 'ERR_MALFORMED' })
  })
})
