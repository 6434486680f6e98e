import assert from 'node:assert/strict'
import type { Acknowledgement } from '../../../protocols/datagram/messages.ts'
import { LossDetection } from '../../../src/datagram/core/loss-detection.ts'
import { PacketWindow } from '../../../src/datagram/core/packet-window.ts'
import { seeded } from '../../base/core/seeded.ts'

function detection() {
  const arrived: string[] = []
  const lost: string[] = []
  const fate = {
    arrived: (_: unknown, what: string) => void arrived.push(what),
    lost: (_: unknown, what: string) => void lost.push(what)
  }
  return { loss: new LossDetection<string>(fate), arrived, lost }
}

const ack = (largest: number, recent = 0, earlier = 0): Acknowledgement => ({ largest, delay: 0, recent, earlier })

describe('LossDetection', () => {
  it('declares only packets overtaken by 1/8 RTT lost (RFC 9002 §6.1.2)', () => {
    const { loss, arrived, lost } = detection()
    for (let number = 0; number < 50; number++) {
      loss.sent(number, 100, 'steady', 0)
      loss.acknowledged(ack(number), 80)
    }
    for (const number of [50, 51, 52]) loss.sent(number, 100, `${number}`, 100)
    loss.acknowledged(ack(51), 180)
    assert.equal(arrived.at(-1), '51')
    assert.equal(loss.tick(189), false)
    assert.deepEqual(lost, [])
    assert.equal(loss.tick(191), false)
    assert.deepEqual(lost, ['50'], 'nothing that came was sent after 52')
    assert.equal(loss.bytes, 100)
  })

  it('doubles the probe timeout while the peer is silent', () => {
    const { loss, lost } = detection()
    loss.sent(0, 100, 'a', 0)
    loss.acknowledged(ack(0), 10)
    loss.sent(1, 100, 'b', 20)
    const waits: number[] = []
    for (let from = 20, i = 0; i < 4; i++) {
      const { due } = loss
      assert.equal(loss.tick(due - 0.01), false)
      assert.equal(loss.tick(due), true)
      waits.push(due - from)
      from = due
    }
    assert.deepEqual(
      waits.map((wait) => Math.round(wait / waits[0]!)),
      [1, 2, 4, 8]
    )
    assert.equal(loss.timeouts, 4)
    assert.deepEqual(lost, [], 'a timeout alone is not a loss')
    loss.acknowledged(ack(1), 5_000)
    assert.equal(loss.timeouts, 0)
  })

  it('ignores duplicate acks and acks of unsent packets', () => {
    const { loss, arrived, lost } = detection()
    assert.equal(loss.acknowledged(ack(7, 0xffff_ffff, 0xffff_ffff), 1), false)
    loss.sent(0, 100, 'a', 1)
    assert.equal(loss.acknowledged(ack(900, 0xffff_ffff), 2), false)
    assert.equal(loss.acknowledged(ack(0), 2), true)
    assert.equal(loss.acknowledged(ack(0), 3), false)
    loss.sent(1, 100, 'b', 4)
    loss.acknowledged(ack(900), 5)
    loss.tick(6)
    assert.deepEqual(arrived, ['a'])
    assert.deepEqual(lost, [], 'acknowledging unsent packets does not mark others as lost')
  })

  it('reports exactly one outcome per packet [slow]', () => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = seeded(seed)
      const { loss, arrived, lost } = detection()
      const seen = new PacketWindow()
      const events: { at: number; run: (now: number) => void }[] = []
      const delayed = (now: number, run: (now: number) => void): void => {
        if (random() > 0.2) events.push({ at: now + 1 + 8 * random(), run })
      }
      let sent = 0
      const send = (now: number): void => {
        const number = sent++
        loss.sent(number, 100, `${number}`, now)
        delayed(now, (came) => {
          seen.add(number)
          const [largest, recent, earlier] = [seen.highest, seen.before(seen.highest), seen.before(seen.highest - 32)]
          delayed(came, (told) => void loss.acknowledged({ largest, delay: 0, recent, earlier }, told))
        })
      }
      for (let now = 0; now < 2_000 || loss.count > 0; now++) {
        for (const event of events.splice(0)) event.at <= now ? event.run(now) : events.push(event)
        if (now < 2_000 && random() < 0.5 && loss.takes(sent)) send(now)
        if (loss.tick(now)) send(now)
        assert.ok(now < 100_000, `seed ${seed}: a packet stays in flight forever`)
      }
      const told = [...arrived, ...lost].map(Number).sort((a, b) => a - b)
      assert.deepEqual(
        told,
        Array.from({ length: sent }, (_, i) => i),
        `seed ${seed}`
      )
      assert.equal(loss.bytes, 0)
    }
  })
})
