import assert from 'node:assert/strict'
import { readAcknowledgement, writeAcknowledgement } from '../../protocols/datagram/codec.ts'
import { Content } from '../../protocols/datagram/constants.ts'
import { Cursor } from '../../protocols/envelope/bytes/varint.ts'
import { decodeNumber, encodeNumber } from '../../protocols/point-to-point/codec.ts'
import type { Keys } from '../../src/datagram/packet-cipher.ts'
import { contentsOf } from '../../src/datagram/packet-contents.ts'
import { DatagramPath } from '../../src/datagram/path.ts'
import { CountingClock } from '../base/counting-clock.ts'

const PEER = { address: 'peer', port: 1 }

/** An open path that records its outgoing packets by number. */
function path() {
  const clockwork = new CountingClock()
  const sent: Uint8Array[] = []
  const lost: unknown[] = []
  const socket = { largest: 1_472, send: () => {} }
  const owner = { content: () => {}, arrived: () => {}, lost: () => lost.push(1), fallBack: () => lost.push(1) }
  const it = new DatagramPath({ clock: clockwork.clock, random: () => 0.5, socket }, owner)
  const seal = (_session: number, number: number, plaintext: Uint8Array): Buffer => {
    sent[number] = Uint8Array.from(plaintext)
    return Buffer.from(plaintext)
  }
  it.keys = { session: 1, age: 1, outbound: { seal }, inbound: {} } as unknown as Keys
  const probe = Uint8Array.of(0, Content.probe)
  it.arrive(0, probe, PEER)
  // Follows the probe's acknowledgement.
  const cursor = new Cursor().open(sent[0]!)
  if (cursor.byte() === 1) readAcknowledgement(cursor)
  assert.equal(cursor.byte(), Content.challenge)
  it.responded(decodeNumber(sent[0]!.subarray(cursor.position)))
  assert.ok(it.open)
  let heard = 2_000
  const acknowledge = (largest: number): void => {
    const datagram = Buffer.alloc(64)
    datagram[0] = 1
    const end = writeAcknowledgement(datagram, 1, { largest, delay: 0, recent: 0, earlier: 0 })
    it.arrive(heard++, datagram.subarray(0, end), PEER)
  }
  const pass = (ms: number): void => {
    for (let i = 0; i < ms; i++) clockwork.tick()
  }
  return { it, clockwork, sent, lost, probe, acknowledge, pass }
}

describe('DatagramPath', () => {
  it('keeps tracking content when ack-only packets use up the number window', () => {
    const { it, clockwork, sent, lost, probe, acknowledge, pass } = path()
    it.send(contentsOf(Content.cancel, encodeNumber(1)))
    const first = sent.length - 1
    // Each packet arrives out of order, so it is acknowledged immediately.
    it.arrive(1_000, probe, PEER)
    for (let number = 999; sent.length < first + 256; number--) it.arrive(number, probe, PEER)
    pass(400)
    for (let number = first; number < sent.length; number++) acknowledge(number)
    pass(60_000)
    assert.equal(clockwork.pending, 0, 'nothing is waited for')
    assert.deepEqual(lost, [])
  })

  it('resumes MTU discovery after closing during a probe', () => {
    const { it, sent, acknowledge, pass } = path()
    const large = (): number => sent.filter(({ length }) => length > 1_200).length
    it.send(contentsOf(Content.cancel, encodeNumber(1)))
    pass(5_000)
    assert.equal(it.open, false)
    assert.equal(large(), 1)
    // A successful probe reopens the path.
    assert.equal(it.takes(1), false)
    acknowledge(sent.length - 1)
    assert.ok(it.open)
    it.send(contentsOf(Content.cancel, encodeNumber(2)))
    pass(500)
    assert.equal(large(), 2)
  })
})
