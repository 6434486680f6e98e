import assert from 'node:assert/strict'
import { AtomCache } from '../../../protocols/distributed-erlang/atom-cache.ts'
import { LOCAL_FLAGS } from '../../../protocols/distributed-erlang/constants.ts'
import {
  decodeAlive,
  decodeNames,
  decodePort,
  encodeAlive,
  encodePortPlease
} from '../../../protocols/distributed-erlang/epmd.ts'
import { FrameSplitter } from '../../../protocols/distributed-erlang/frame-splitter.ts'
import { decodeHandshake, encodeHandshake } from '../../../protocols/distributed-erlang/handshake.ts'
import { readMail } from '../../../protocols/distributed-erlang/mail.ts'
import { atom, parsePid, tuple, writeMarked } from '../../../protocols/distributed-erlang/marks.ts'
import type { HandshakeMessage } from '../../../protocols/distributed-erlang/messages.ts'
import { readSignal } from '../../../protocols/distributed-erlang/signal-reader.ts'
import { decodeTerm, encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { writeData } from '../../../protocols/envelope/erlang-term/data-writer.ts'
import { TermInput } from '../../../protocols/envelope/erlang-term/input.ts'
import { TermOutput } from '../../../protocols/envelope/erlang-term/output.ts'
import { Atom, Pid, Reference, type Term, Tuple } from '../../../protocols/envelope/erlang-term/terms.ts'

describe('the Erlang distribution codec', () => {
  it('encodes port mapper requests and decodes replies', () => {
    assert.equal(Buffer.from(encodePortPlease('shop')).toString('hex'), '00057a73686f70')
    const alive = Buffer.from(encodeAlive({ name: 'a', port: 258 }))
    assert.equal(alive.toString('hex'), '000e780102480000060006000161' + '0000')
    assert.equal(decodeAlive(Buffer.from('760000000007', 'hex')), 7)
    assert.equal(decodeAlive(Buffer.from('7600000000', 'hex')), undefined)
    assert.equal(decodeAlive(Buffer.from('79000003', 'hex')), 3)
    assert.throws(() => decodeAlive(Buffer.from('760100000000', 'hex')), { code: 'ERR_LISTEN' })
    assert.equal(decodePort(Buffer.from('7700a1b24d00000600060004', 'hex')), 0xa1b2)
    assert.equal(decodePort(Buffer.from('7700a1b24d00000500050004', 'hex')), undefined)
    assert.equal(decodePort(Buffer.from('7701', 'hex')), undefined)
    assert.throws(() => decodePort(Buffer.from('HTTP/1.1')), { code: 'ERR_PROTOCOL' })
    const names = Buffer.from('\0\0\x11\x11name shop at port 4000\nname dépôt at port 4001\n')
    assert.deepEqual(decodeNames(names), [
      { name: 'shop', port: 4000 },
      { name: 'dépôt', port: 4001 }
    ])
  })

  it('round-trips handshake messages', () => {
    const identity = { node: 'phoenix@127.0.0.1', flags: LOCAL_FLAGS, creation: 0xdead_beef }
    const digest = Buffer.alloc(16, 7)
    const messages: [HandshakeMessage, challenged: boolean][] = [
      [{ kind: 'name', ...identity }, false],
      [{ kind: 'challenge', challenge: 0xffff_ffff, ...identity }, true],
      [{ kind: 'status', status: 'ok' }, true],
      [{ kind: 'status', status: 'named:caf\xe9' }, true],
      [{ kind: 'reply', challenge: 1, digest }, false],
      [{ kind: 'acknowledgement', digest }, true]
    ]
    for (const [message, challenged] of messages) {
      const body = Buffer.from(encodeHandshake(message, 2)).subarray(2)
      assert.deepEqual(decodeHandshake(body, challenged), message)
      if (message.kind === 'status') continue
      for (let end = 0; end < body.length; end++) {
        assert.throws(() => decodeHandshake(body.subarray(0, end), challenged), { code: 'ERR_PROTOCOL' })
      }
    }
  })

  it('splits frames regardless of chunking', () => {
    const stream = Buffer.from('00000001aa' + '00000000' + '00000003bbbbbb', 'hex')
    for (let size = 1; size <= stream.length; size++) {
      const frames: string[] = []
      const splitter = new FrameSplitter(4, 3)
      for (let at = 0; at < stream.length; at += size) {
        splitter.push(stream.subarray(at, at + size), (bytes, from, to) => frames.push(bytes.toString('hex', from, to)))
      }
      assert.deepEqual(frames, ['aa', '', 'bbbbbb'])
    }
    assert.throws(() => new FrameSplitter(4, 3).push(Buffer.from('00000004', 'hex'), () => {}), {
      code: 'ERR_PROTOCOL'
    })
  })

  // The example of OTP's own description, `erl_ext_dist`, “Distribution Header for fragmented messages”.
  it('resolves cached atoms across messages', () => {
    const cache = new AtomCache()
    const read = (...bytes: number[]) => cache.read(new TermInput(Uint8Array.from(bytes)))
    assert.throws(() => read(1, 0, 10), { code: 'ERR_MALFORMED' })
    assert.deepEqual(read(2, 0x88, 0, 10, 1, 97, 5, 1, 98), ['a', 'b'])
    const header = [5, 0x00, 0x99, 0x09, 10, 5, 236, 3, 114, 101, 103, 9, 4, 99, 97, 108, 108, 238, 2, 111, 107]
    assert.deepEqual(read(...header), ['a', 'b', 'reg', 'call', 'ok'])
    // The length takes two bytes if any atom is long.
    assert.deepEqual(read(1, 0x18, 7, 0, 2, 0xc3, 0xa9), ['é'])
    assert.throws(() => read(1, 0x08, 7, 1, 0xff), { code: 'ERR_MALFORMED' })
  })

  it('decodes signals and rejects truncated ones', () => {
    const pid = new Pid('a@b', 1, 0, 1)
    const input = (bytes: Uint8Array): TermInput => new TermInput(bytes)
    const control = encodeTerm(new Tuple([6, pid, new Atom(''), new Atom('planner')]))
    const whole = Buffer.concat([control, encodeTerm(5)])
    const opened = input(whole)
    assert.deepEqual(readSignal(opened, false), { kind: 'send', from: pid, to: 'planner' })
    assert.deepEqual(readMail(opened), { kind: 'message', data: 5 })
    for (let end = 0; end < control.length; end++) {
      assert.throws(() => readSignal(input(whole.subarray(0, end)), false), { code: 'ERR_MALFORMED' })
    }
  })

  it('follows the gen_server message conventions', () => {
    const mail = (term: Term) => readMail(new TermInput(encodeTerm(term).subarray(1)))
    const cast = (body: Term) => mail(new Tuple([new Atom('$gen_cast'), body]))
    assert.deepEqual(cast(new Tuple([new Atom('order.placed'), 5])), { kind: 'cast', type: 'order.placed', data: 5 })
    assert.deepEqual(cast(new Atom('stop')), { kind: 'cast', type: 'stop', data: undefined })
    assert.deepEqual(cast(new Tuple([new Atom('$date'), 0])), { kind: 'cast', type: undefined, data: new Date(0) })
    assert.deepEqual(cast(true), { kind: 'cast', type: undefined, data: true })
    const three = new Tuple([new Atom('add'), 1, 2])
    assert.deepEqual(cast(three), { kind: 'cast', type: undefined, data: ['add', 1, 2] })
    assert.throws(() => mail(new Tuple([new Atom('$gen_call'), 1, 2])), { code: 'ERR_MALFORMED' })
  })

  it('distinguishes replies from similar messages', () => {
    const reference = new Reference('a@b', 1, [1, 2, 3])
    const mail = (asker?: string) => readMail(new TermInput(encodeTerm(new Tuple([reference, 5])).subarray(1)), asker)
    assert.deepEqual(mail('a@b'), { kind: 'reply', reference, data: 5 })
    for (const asker of ['other@b', undefined]) {
      assert.deepEqual(mail(asker), { kind: 'message', data: [{ $term: encodeTerm(reference) }, 5] })
    }
  })

  it('encodes marked atoms, tuples, pids and maps', () => {
    const term = (value: unknown): Term => {
      const out = new TermOutput(undefined, 0, writeMarked)
      out.begin()
      out.byte(131)
      writeData(out, value)
      return decodeTerm(out.end())
    }
    const pid = new Pid('shop@10.0.0.1', 85, 2, 17)
    assert.deepEqual(parsePid('<shop@10.0.0.1.85.2.17>'), pid)
    for (const text of ['shop', '<shop.1.2.3>', '<a@b.1.2>', '<a@b.1.2.4294967296>'])
      assert.equal(parsePid(text), undefined)
    const given = [tuple(atom('ok'), { $pid: '<shop@10.0.0.1.85.2.17>' }), { $term: encodeTerm(pid) }, { $atom: 1 }]
    assert.deepEqual(term(given), [new Tuple([new Atom('ok'), pid]), pid, new Map([[bytes('$atom'), 1]])])
    assert.deepEqual(
      term(
        new Map<unknown, unknown>([
          [atom('id'), 1],
          [2, 'x']
        ])
      ),
      new Map<Term, Term>([
        [new Atom('id'), 1],
        [2, bytes('x')]
      ])
    )
    // Duplicate keys would make the term invalid and close the connection.
    const twice = new Map<unknown, unknown>([
      [atom('true'), 1],
      [true, 2]
    ])
    assert.deepEqual((term(twice) as Tuple).elements[0], new Atom('$map'))
  })
})

function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text))
}
