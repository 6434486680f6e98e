import assert from 'node:assert/strict'
import { duplexPair } from 'node:stream'
import fc from 'fast-check'
import { LOCAL_FLAGS } from '../../../protocols/distributed-erlang/constants.ts'
import { readMail } from '../../../protocols/distributed-erlang/mail.ts'
import { encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { Atom, Pid, Tuple } from '../../../protocols/envelope/erlang-term/terms.ts'
import type { Clock } from '../../../src/base/ports.ts'
import { ErlangConnection } from '../../../src/gateways/erlang/connection.ts'
import { FlushScheduler } from '../../../src/links/flow/flush-scheduler.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { until } from '../../kit/until.ts'

const peer = { node: 'shop@127.0.0.1', flags: LOCAL_FLAGS, creation: 1 }

/** A connection whose remote end the test controls. */
function connected(clock: Clock = systemClock) {
  const [socket, far] = duplexPair()
  const mail: unknown[] = []
  const ends: (Error | undefined)[] = []
  far.on('error', () => {}).resume()
  const connection = new ErlangConnection({
    socket,
    peer,
    clock,
    scheduler: new FlushScheduler(clock),
    tickTime: 60_000,
    messageBytes: 1_000,
    signal: (signal, input) => void mail.push(signal.kind === 'send' ? readMail(input) : signal),
    closed: (error) => void ends.push(error)
  })
  connection.read(Buffer.alloc(0))
  return { connection, far, socket, mail, ends }
}

function frame(...parts: Uint8Array[]): Buffer {
  const body = Buffer.concat(parts)
  const head = Buffer.alloc(4)
  head.writeUInt32BE(body.length)
  return Buffer.concat([head, body])
}

const HEADER = Uint8Array.of(131, 68, 0)
const control = encodeTerm(
  new Tuple([6, new Pid('shop@127.0.0.1', 1, 0, 1), new Atom(''), new Atom('planner')])
).subarray(1)

describe('a connection to an Erlang node', () => {
  it('receives whole and fragmented messages', async () => {
    const { connection, far, mail, ends } = connected()
    const payload = encodeTerm('x'.repeat(600)).subarray(1)
    far.write(frame(HEADER, control, payload))
    far.write(frame())
    const numbered = (tag: number, left: number) =>
      Buffer.from(`83${tag.toString(16)}${'0'.repeat(15)}1${'0'.repeat(15)}${left}`, 'hex')
    far.write(frame(numbered(69, 2), Uint8Array.of(0), control, payload.subarray(0, 100)))
    far.write(frame(numbered(70, 1), payload.subarray(100)))
    await until('both', () => mail.length === 2)
    assert.deepEqual(mail[0], { kind: 'message', data: 'x'.repeat(600) })
    assert.deepEqual(mail[1], mail[0])
    connection.close()
    assert.deepEqual(ends, [undefined])
  })

  it('at worst closes on arbitrary input [slow]', async () => {
    const valid = Buffer.concat([HEADER, control, encodeTerm(new Tuple([new Atom('a'), 1.5, ['b']])).subarray(1)])
    const damaged = fc.tuple(fc.nat(valid.length - 1), fc.nat(255)).map(([at, byte]) => {
      const bytes = Buffer.from(valid)
      bytes[at] = byte
      return bytes
    })
    const chaff = fc.oneof(
      damaged,
      fc.uint8Array({ minLength: 1, maxLength: 60 }).map((bytes) => Buffer.concat([HEADER, bytes]))
    )
    await fc.assert(
      fc.asyncProperty(fc.oneof(chaff, fc.uint8Array({ minLength: 1, maxLength: 40 })), async (bytes) => {
        const { connection, far, mail, ends } = connected()
        far.write(frame(bytes))
        far.end()
        await until('its end', () => mail.length > 0 || ends.length > 0)
        if (ends[0] !== undefined) assert.match((ends[0] as { code?: string }).code ?? '', /^ERR_(MALFORMED|PROTOCOL)$/)
        connection.close()
      }),
      { numRuns: 300 }
    )
  })

  it('sends ticks and closes if the peer is silent', async () => {
    let time = 0
    let due = (): void => {}
    const after = (_: number, fn: () => void) => {
      due = fn
      return { cancel: () => {} }
    }
    const { far, ends } = connected({ ...systemClock, monotonic: () => time, after })
    const heard: Buffer[] = []
    far.on('data', (bytes: Buffer) => heard.push(bytes))
    const quarters = (count: number): void => {
      for (; count > 0; count--) {
        time += 15_001
        due()
      }
    }
    quarters(3)
    await until('three ticks', () => Buffer.concat(heard).equals(Buffer.alloc(12)))
    await new Promise<unknown>((resolve) => far.write(Buffer.alloc(4), resolve))
    quarters(3)
    assert.deepEqual(ends, [])
    quarters(1)
    const codes = ends.map((error) => (error as { code?: string }).code)
    assert.deepEqual(codes, ['ERR_PEER_UNREACHABLE'])
  })

  it('pauses and then disconnects a peer that does not read replies', async () => {
    let time = 0
    let due = (): void => {}
    const after = (_: number, fn: () => void) => {
      due = fn
      return { cancel: () => {} }
    }
    const { connection, far, mail, ends } = connected({ ...systemClock, monotonic: () => time, after })
    const answer = (bytes: number): void => {
      connection.send(new Uint8Array(0), (out, body) => out.raw(body), new Uint8Array(bytes))
      connection.flush()
    }
    const ask = () =>
      new Promise<unknown>((resolve) => far.write(frame(HEADER, control, encodeTerm(1).subarray(1)), resolve))
    far.pause()
    answer(2 ** 20)
    await ask()
    await until('what it says while little waits', () => mail.length === 1)
    answer(2 ** 20)
    void ask()
    await new Promise(setImmediate)
    assert.equal(mail.length, 1)
    far.resume()
    await until('what it said meanwhile', () => mail.length === 2)
    far.pause()
    answer(2 ** 21)
    answer(2 ** 21)
    for (let quarter = 0; quarter < 5; quarter++) {
      time += 15_001
      due()
    }
    assert.equal((ends[0] as { code?: string }).code, 'ERR_PEER_UNREACHABLE')
  })

  it('closes gracefully without waiting for a stalled peer', async () => {
    const { connection, far, socket } = connected()
    far.pause()
    for (let i = 0; i < 8; i++) {
      connection.send(new Uint8Array(0), (out, body) => out.raw(body), new Uint8Array(2 ** 15))
      connection.flush()
    }
    connection.close()
    assert.ok(!socket.destroyed)
    await until('the socket to be let go', () => socket.destroyed)
  })

  it('closes on an oversized frame', async () => {
    const { far, ends } = connected()
    far.write(Buffer.from('7fffffff', 'hex'))
    await until('its end', () => ends.length > 0)
    assert.equal((ends[0] as { code?: string }).code, 'ERR_PROTOCOL')
  })
})
