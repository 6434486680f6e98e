import assert from 'node:assert/strict'
import { RESUMABLE, RESUME, RecordType } from '../../protocols/resumption/constants.ts'
import { decodeResumeAnswer, encodeResumeRequest, type ResumeRequest } from '../../protocols/resumption/handshake.ts'
import { encodeRecordHeader, RecordParser } from '../../protocols/resumption/records.ts'
import type { Channel } from '../../src/base/ports.ts'
import { partOf, releaseBuffer } from '../../src/base/release-buffer.ts'
import { limitKeptBytes } from '../../src/links/resumption/kept-bytes.ts'
import { ReplayBuffer } from '../../src/links/resumption/replay-buffer.ts'
import { ResumableChannel } from '../../src/links/resumption/resumable-channel.ts'
import { seededRng } from '../../src/testing/random.ts'
import { type LinkHost, linkHosts, PROTOCOL, text, WORD } from './fixtures.ts'

const RESUMING = { resumeTimeout: 60_000, failureTimeout: 5_000 }
const MiB = 2 ** 20

describe('a resumable link', () => {
  async function opened() {
    const hosts = await linkHosts(3, RESUMING)
    const link = hosts.a.to(hosts.b)
    link.send(WORD, text('first'), true)
    await hosts.time.advance(100)
    /** The answer's position, undefined for an unknown ticket, or 'reset'. */
    const ask = async (from: LinkHost, request: Partial<ResumeRequest>) => {
      const stream = await hosts.time.run(from.place.network.host.open(hosts.b.peer, RESUME), 1_000)
      const chunks: Uint8Array[] = []
      stream.onBytes = (chunk) => chunks.push(chunk)
      stream.write(encodeResumeRequest({ ticket: link.resumable!.ticket, attempt: 2, received: 0, ...request }))
      await hosts.time.advance(100)
      return chunks.length === 0 ? 'reset' : decodeResumeAnswer(chunks[0]!)
    }
    return { ...hosts, link, ask }
  }

  it('delivers each frame once and in order, wherever its connections are cut', async () => {
    for (let seed = 1; seed <= 30; seed++) {
      const { world, time, a, b } = await linkHosts(2, RESUMING, { seed, latency: [1, 20], fragmentation: 0.5 })
      const { random } = seededRng(`${seed}`)
      const link = a.to(b)
      await time.advance(200)
      const sent = Array.from({ length: 100 }, (_, i) => `${i}`)
      for (const word of sent) {
        link.send(WORD, text(word), true)
        await time.advance(random() * 40)
        const fault = random()
        if (fault < 0.1) for (const label of ['a', 'b']) world.forgetConnections(label)
        else if (fault < 0.2) await b.place.network.host.hangUp(a.peer)
      }
      await time.advance(30_000)
      assert.deepEqual(b.texts, sent, `seed ${seed}`)
      assert.deepEqual([link.closed, link.isDelivered, b.table.keptFor(a.peer)], [false, true, 0])
    }
  })

  it('leaves a relay with each frame once and in order, even if either side closes it meanwhile', async () => {
    for (let seed = 1; seed <= 60; seed++) {
      const options = { seed, latency: [1, 20], fragmentation: 0.5, transports: ['tcp', 'relay'] } as const
      const { world, time, a, b } = await linkHosts(2, RESUMING, options)
      world.detour('relay', 1 + (seed % 3))
      const { random } = seededRng(`${seed}`)
      await time.run(a.place.network.host.dial(b.peer), 1_000)
      const link = a.table.to(b.peer, PROTOCOL, 'normal', 'relay')
      link.send(WORD, text('first'), true)
      await time.advance(500)
      const back = b.received.pop()!.link as typeof link
      // Simulated streams do not report their transport.
      for (const end of [link, back]) end.resumable!.transport = 'relay'
      const [from, to] = seed % 2 === 0 ? [link, b] : [back, a]
      const sent = Array.from({ length: 5 + seed }, (_, i) => `${i}`)
      for (const word of sent) {
        await time.advance(random() * 4)
        if (word === '4')
          for (const [one, other] of [
            [a, b],
            [b, a]
          ] as const)
            one.table.leaveRelay(other.peer)
        from.send(WORD, text(word), true)
      }
      const closes = seed % 5 > 0
      if (closes) void from.close()
      await time.advance(2_000)
      assert.deepEqual([to.texts, link.closed, back.closed], [sent, closes, closes], `seed ${seed}`)
      if (!closes) assert.deepEqual([link.resumable!.attempt, back.resumable!.attempt], [2, 2])
    }
  })

  it('cannot be taken over by another peer with its ticket, by another process or by an old attempt', async () => {
    const { time, all, a, b, link, ask } = await opened()
    assert.equal(await ask(all[2]!, {}), undefined)
    assert.equal(await ask(a, { ticket: '00'.repeat(16) }), undefined)
    assert.equal(await ask(a, { attempt: 0 }), 'reset')
    link.send(WORD, text('second'), true)
    await time.advance(100)
    assert.deepEqual([b.texts, link.resumable!.attempt], [['first', 'second'], 0])
  })

  it('is reset if the peer claims bytes that were never sent', async () => {
    const { time, a, b, ask } = await opened()
    await ask(a, { received: MiB })
    const stream = await time.run(a.place.network.host.open(b.peer, `${PROTOCOL}/bulk${RESUMABLE}`), 1_000)
    stream.write(encodeRecordHeader(RecordType.ack, MiB))
    await time.advance(100)
    assert.deepEqual(b.refusals(), { ERR_PROTOCOL: 2 })
  })

  it('ends on the other side if it was aborted while suspended', async () => {
    const { world, time, b, link } = await opened()
    for (const label of ['a', 'b']) world.forgetConnections(label)
    link.abort(new Error('given up'))
    await time.advance(1_000)
    assert.match(b.closed_[0]!.error!.message, /cannot resume/)
  })

  it('does not dial again after it was released', async () => {
    const { time, a, b } = await opened()
    b.table.release(a.peer)
    await b.place.network.host.hangUp(a.peer)
    await time.advance(5_000)
    assert.deepEqual([a.place.network.host.connected(), a.events, b.events], [[], [], []])
  })
})

describe('the memory of resumable links', () => {
  it('replays the same bytes from every position while blocks are reused', () => {
    const { random } = seededRng('replay')
    const source = Buffer.from(Uint32Array.from({ length: MiB }, (_, i) => i).buffer)
    const buffer = new ReplayBuffer()
    while (buffer.written < source.length) {
      buffer.append(source.subarray(buffer.written, buffer.written + Math.ceil(300_000 ** random())))
      if (random() < 0.2) buffer.acknowledge(buffer.acknowledged + Math.round(Math.min(1, 2 * random()) * buffer.size))
      if (random() < 0.05) buffer.trim()
      const parts: Uint8Array[] = []
      const parser = new RecordParser({
        data: (chunk, from, to) => parts.push(chunk.subarray(from, to)),
        control: () => assert.fail()
      })
      for (let at = buffer.acknowledged; at < buffer.written; ) {
        const { record, end } = buffer.replay(at)
        parser.push(record)
        at = end
      }
      assert.ok(Buffer.concat(parts).equals(source.subarray(buffer.acknowledged, buffer.written)))
    }
  })

  it('stops a sender whose peer reads without acknowledging, until it does', () => {
    const carrier = { write: () => true } as unknown as Channel
    const channel = new ResumableChannel({ kept: 60 * MiB, suspended() {}, ended() {} }, '', carrier)
    let drains = 0
    channel.onDrain = () => drains++
    while (channel.write(new Uint8Array(MiB / 8)));
    assert.equal(channel.kept, 4 * MiB)
    carrier.onBytes(encodeRecordHeader(RecordType.ack, MiB))
    assert.equal(drains, 1)
  })

  it('is taken from the absent peer that holds the most', () => {
    const ended: string[] = []
    const link = (peer: string, mib: number, isSuspended = true) => ({
      peer,
      kept: mib * MiB,
      isSuspended,
      resumable: undefined,
      abort() {}
    })
    const links = [
      link('small', 1),
      link('large', 90),
      link('large', 90),
      link('medium', 100),
      link('present', 500, false)
    ]
    limitKeptBytes(links, { gone: (peer, reason) => ended.push(`${peer} ${reason}`) }, 30)
    assert.deepEqual(ended, ['large limit'])
  })

  it('frees a received record, but never the bytes before it', () => {
    const message = new Uint8Array(65_519)
    releaseBuffer(message.subarray(15))
    assert.equal(message.length, 65_519)
    releaseBuffer(partOf(message.subarray(12), 3, 65_507))
    assert.equal(message.length, 0)
    const chunk = new Uint8Array(10_000).fill(7)
    const tail = partOf(chunk, 0, 2)
    releaseBuffer(partOf(chunk, 5, 10_000))
    assert.deepEqual([...tail], [7, 7])
  })
})
