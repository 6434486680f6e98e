import assert from 'node:assert/strict'
import { type Duplex, duplexPair } from 'node:stream'
import { LOCAL_FLAGS } from '../../../protocols/distributed-erlang/constants.ts'
import { FrameSplitter } from '../../../protocols/distributed-erlang/frame-splitter.ts'
import { readMail, type TypedPayload } from '../../../protocols/distributed-erlang/mail.ts'
import { readSignal } from '../../../protocols/distributed-erlang/signal-reader.ts'
import { encodeTerm } from '../../../protocols/envelope/erlang-term/codec.ts'
import { TermInput } from '../../../protocols/envelope/erlang-term/input.ts'
import { Atom, Pid, Reference, type Term, Tuple } from '../../../protocols/envelope/erlang-term/terms.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { DecodeBudget } from '../../../src/base/decode-budget.ts'
import { ErlangPeer } from '../../../src/gateways/erlang/erlang-peer.ts'
import { PidTable } from '../../../src/gateways/erlang/processes.ts'
import { FlushScheduler } from '../../../src/links/flow/flush-scheduler.ts'
import type { Inbound } from '../../../src/messaging/point-to-point/inbound.ts'
import { systemClock as clock } from '../../../src/system/clock.ts'
import { until } from '../../kit/until.ts'

const SHOP = { node: 'shop@127.0.0.1', flags: LOCAL_FLAGS, creation: 1 }
const CLERK = new Pid(SHOP.node, 7, 0, 1)
/** The reply tag of the test's call. */
const TAG = new Reference(SHOP.node, 1, [1, 2, 3])

/** An ErlangPeer whose output is recorded. */
function met(ask: (body: TypedPayload) => unknown = () => 'ok') {
  const ends: (Error | undefined)[] = []
  const onCast: TypedPayload[] = []
  const neighbour = new ErlangPeer({
    peer: SHOP.node,
    region: undefined,
    zone: undefined,
    clock,
    scheduler: new FlushScheduler(clock),
    tickTime: 60_000,
    decoding: new DecodeBudget(2 ** 24),
    messageBytes: 2 ** 20,
    dial: async () => {},
    measured: () => {},
    up: () => {},
    processes: new PidTable('phoenix@127.0.0.1', 1),
    agents: {
      has: () => true,
      cast: async (_, body) => void onCast.push(body),
      ask: async (_, body) => ask(body)
    },
    down: (error) => void ends.push(error)
  })
  const [near, far] = duplexPair()
  neighbour.adopt(near as never, SHOP, Buffer.alloc(0))
  return { neighbour, far, ends, onCast, answers: answersAt(far) }
}

/** The data of all answers to `TAG`. */
function answersAt(far: Duplex): unknown[] {
  const answers: unknown[] = []
  const frames = new FrameSplitter(4, 2 ** 20)
  far.on('data', (chunk: Buffer) =>
    frames.push(chunk, (bytes, from, to) => {
      if (from === to) return
      const input = new TermInput(bytes)
      input.open(bytes, from + 3, to)
      if (readSignal(input, true).kind !== 'send') return
      const mail = readMail(input, SHOP.node)
      if (mail.kind === 'reply') answers.push(mail.data)
    })
  )
  return answers
}

/** Sends a term to the agent `planner`. */
function send(far: Duplex, ...terms: Uint8Array[]): void {
  const control = encodeTerm(new Tuple([6, CLERK, new Atom(''), new Atom('planner')])).subarray(1)
  const body = Buffer.concat([Uint8Array.of(131, 68, 0), control, ...terms])
  const head = Buffer.alloc(4)
  head.writeUInt32BE(body.length)
  far.write(Buffer.concat([head, body]))
}

function call(body: Term): Uint8Array {
  return encodeTerm(new Tuple([new Atom('$gen_call'), new Tuple([CLERK, TAG]), body])).subarray(1)
}

describe('ErlangPeer', () => {
  it('encodes errors with malformed Unicode or a code that is not a valid atom', async () => {
    const { far, answers } = met(() => {
      throw Object.assign(new Error('half a \ud83d'), { code: 'E'.repeat(300) })
    })
    send(far, call(1))
    await until('the answer', () => answers.length > 0)
    assert.deepEqual(answers, [['error', ['E'.repeat(255), 'half a \ufffd']]])
  })

  it('fails only the message whose data exceeds the decoded size limit [slow]', async () => {
    const { far, answers, onCast, ends } = met(({ data }) => (data instanceof Error ? Promise.reject(data) : data))
    const wide: Term = new Array(400_000).fill([])
    send(far, encodeTerm(wide).subarray(1))
    send(far, call(wide))
    await until('the refusal', () => answers.length === 1)
    send(far, call(1))
    await until('the next answer', () => answers.length === 2)
    assert.match(JSON.stringify(answers), /^\[\["error",\["ERR_MESSAGE_TOO_LARGE",".*limits\.decodedBytes.*"\]\],1\]$/)
    assert.equal((onCast[0]!.data as MeshError).code, 'ERR_MESSAGE_TOO_LARGE')
    assert.deepEqual(ends, [])
  })

  it('does not send to invalid process names', () => {
    const { neighbour, ends } = met()
    const codes: unknown[] = []
    for (const target of ['x'.repeat(300), 'half a \ud83d', '<till@127.0.0.1.1.0.1>']) {
      const refuse = (error: unknown): unknown => codes.push((error as MeshError).code)
      neighbour.deliver({ target, message: { type: 't', data: 1 }, done: () => {}, refuse } as unknown as Inbound)
      neighbour.serve({ target, message: { type: 't', data: 1 }, release: () => {}, fail: refuse } as never)
    }
    assert.deepEqual(codes, new Array(6).fill('ERR_NO_RESPONDERS'))
    assert.deepEqual(ends, [])
  })
})
