import assert from 'node:assert/strict'
import { setImmediate as turn } from 'node:timers/promises'
import { decodePiece, decodeReply, encodeCall, encodePiece, encodeReply } from '../../protocols/paged-groups/codec.ts'
import { FRAME_BYTES, Kind } from '../../protocols/paged-groups/constants.ts'
import { JOB_CALLS } from '../../protocols/replicated-jobs/call-codec.ts'
import { COMMAND_VERSION, MAX_PROGRESS_BYTES, RECORD_OVERHEAD } from '../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import type { Clock } from '../../src/base/ports.ts'
import { CallChannel, type ServeCall } from '../../src/consensus/paged/call-channel.ts'
import { JobTable } from '../../src/jobs/core/job-table.ts'
import { DataBudget, MAX_PINNED_BYTES } from '../../src/jobs/leader/data-budget.ts'
import type { Link } from '../../src/links/types.ts'

const MIB = 2 ** 20
const FULL = new Uint8Array(FRAME_BYTES)
const POLL = encodePiece({
  number: 1,
  left: 0,
  bytes: encodeCall({ op: 'poll', agent: 'a', id: 'b', seen: 'waiting' })
})
const never = (): Promise<never> => new Promise(() => {})

/** A voter's channel on links that record what it sends. Its timers fire only in `expire`. */
function voter(serve: ServeCall<unknown>) {
  const timers = new Set<() => void>()
  const after: Clock['after'] = (_, fire) => {
    timers.add(fire)
    return { cancel: () => void timers.delete(fire) }
  }
  let now = 0
  const advance = (ms: number): void => void (now += ms)
  const clock = { now: () => now, monotonic: () => now, after, endOfIteration: setImmediate }
  const linkTo = (peer: string, { reads = true, direction = 'inbound' } = {}) => {
    const sent: Uint8Array[] = []
    const progress = { movedAt: -Infinity, mark: () => ({}) }
    const link = {
      peer,
      direction,
      progress,
      closed: false,
      sent,
      consumed: () => {},
      drained: never
    } as unknown as Link & {
      sent: Uint8Array[]
    }
    link.send = (_, body) => sent.push(body) > 0 && reads
    link.abort = () => channel.closed(Object.assign(link, { closed: true }))
    return link
  }
  const outbound = linkTo('worker', { direction: 'outbound' })
  const links = { register: () => {}, to: () => outbound }
  const channel = new CallChannel({
    protocol: JOB_CALLS,
    self: 'voter',
    clock,
    links,
    limits: { messageBytes: 16 * MIB, readTimeout: 1 },
    serve
  })
  const expire = (): void => {
    advance(1)
    for (const fire of [...timers]) if (timers.delete(fire)) fire()
  }
  return { channel, linkTo, outbound, advance, expire }
}

const errorIn = (frame: Uint8Array): unknown => Object(decodeReply(decodePiece(frame).bytes)).error?.code

describe("attack: exhausting a voter's memory through replicated jobs", () => {
  it('refuses a call that arrives in tiny pieces', () => {
    const { channel, linkTo } = voter(never)
    const piece = encodePiece({ number: 1, left: MIB, bytes: Uint8Array.of(0) })
    assert.throws(() => channel.frame(linkTo('p'), Kind.call, piece), { code: 'ERR_MALFORMED' })
  })

  it('closes links with unfinished calls, and serves other calls meanwhile', async () => {
    let served = 0
    const { channel, linkTo, expire } = voter(async () => served++)
    const large = encodeCall({ op: 'submit' }, FULL)
    const submit = (link: Link): void => {
      channel.frame(
        link,
        Kind.call,
        encodePiece({ number: 1, left: large.length - FRAME_BYTES, bytes: large.subarray(0, FRAME_BYTES) })
      )
      channel.frame(link, Kind.call, encodePiece({ number: 1, left: 0, bytes: large.subarray(FRAME_BYTES) }))
    }
    const stalled = Array.from({ length: 50 }, (_, i) => linkTo(`p${i}`))
    for (const link of stalled) channel.frame(link, Kind.call, encodePiece({ number: 1, left: 16 * MIB, bytes: FULL }))
    const honest = linkTo('honest')
    submit(honest)
    channel.frame(honest, Kind.call, POLL)
    await turn()
    assert.deepEqual(honest.sent.map(errorIn), [undefined, undefined])
    expire()
    submit(honest)
    assert.deepEqual([stalled.every(({ closed }) => closed), served], [true, 3])
  })

  for (const trickled of ['calls', 'replies']) {
    it(`bounds the memory of trickled ${trickled}, and gives it to a prompt peer`, async () => {
      const value = new Uint8Array(15 * MIB)
      const { channel, linkTo, advance } = voter(async (_, call) => (Object(call).op === 'poll' ? value : undefined))
      const call = encodeCall({ op: 'submit' }, value)
      const upload = (link: Link, end: number): void => {
        for (let at = 0; at < end; at += FRAME_BYTES) {
          const bytes = call.subarray(at, at + FRAME_BYTES)
          channel.frame(link, Kind.call, encodePiece({ number: 1, left: call.length - at - bytes.length, bytes }))
        }
      }
      const slow = Array.from({ length: 7 }, (_, i) => linkTo(`p${i}`, { reads: false }))
      for (const link of slow) {
        if (trickled === 'calls') upload(link, 14 * MIB)
        else channel.frame(link, Kind.call, POLL)
      }
      const honest = linkTo('honest')
      for (const ms of [0, 3_000]) {
        await turn()
        advance(ms)
        upload(honest, call.length)
      }
      await turn()
      assert.deepEqual(honest.sent.map(errorIn), ['ERR_OVERLOADED', undefined])
      assert.equal(slow.filter(({ closed }) => closed).length, 1)
    })
  }

  it('bounds the open polls of one peer [slow]', async () => {
    let open = 0
    const { channel, linkTo } = voter(() => never().finally(void open++))
    const link = linkTo('p')
    for (let i = 0; i < 13_000; i++) channel.frame(link, Kind.call, POLL)
    await turn()
    assert.ok(open < 12_500, `${open} polls are open`)
    assert.equal(errorIn(link.sent[0]!), 'ERR_OVERLOADED')
  })

  it('stops queueing large replies that are not read, and then closes the link [slow]', async () => {
    const { channel, linkTo, expire } = voter(async () => new Uint8Array(8 * MIB))
    const [deaf, reading] = [linkTo('p', { reads: false }), linkTo('p')]
    for (let i = 0; i < 6; i++) channel.frame(deaf, Kind.call, POLL)
    await turn()
    channel.frame(reading, Kind.call, POLL)
    await turn()
    assert.deepEqual(reading.sent.map(errorIn), ['ERR_OVERLOADED'])
    expire()
    await turn()
    assert.ok(deaf.closed)
  })

  it("discards a worker's oversized answer", async () => {
    const { channel, outbound, expire } = voter(never)
    const answer = channel.call('worker', { op: 'resync', epoch: 1 }, undefined, 1)
    const reply = encodeReply({ value: FULL })
    channel.frame(
      outbound,
      Kind.reply,
      encodePiece({ number: 1, left: reply.length - FRAME_BYTES, bytes: reply.subarray(0, FRAME_BYTES) })
    )
    channel.frame(outbound, Kind.reply, encodePiece({ number: 1, left: 0, bytes: reply.subarray(FRAME_BYTES) }))
    await turn()
    expire()
    await assert.rejects(answer, { code: 'ERR_TIMEOUT' })
  })

  it('unloads small jobs that keep many pages in memory, and leaves a moving window alone', () => {
    const pages = Array.from({ length: 20 }, () => new Uint8Array(MAX_PINNED_BYTES / 8))
    const mostHeld = (window: number): [most: number, unloads: number] => {
      const held: Uint8Array[] = []
      let [most, unloads] = [0, 0]
      const unloadAll = (): void => {
        held.length = 0
        unloads++
      }
      const budget = new DataBudget(() => held, unloadAll)
      for (const page of pages) {
        budget.admit(page.subarray(0, 1))
        if (held.push(page.subarray(0, 1)) > window) held.shift()
        most = Math.max(most, held.length)
      }
      return [most, unloads]
    }
    assert.deepEqual(mostHeld(Infinity), [9, 2])
    assert.deepEqual(mostHeld(2), [2, 0])
  })

  it('bounds the progress of all jobs together', () => {
    const table = new JobTable()
    const limits = {
      backlog: 9,
      backlogBytes: MIB,
      retention: 9,
      finishedBytes: MIB,
      ttl: 9,
      progressBytes: MAX_PROGRESS_BYTES
    }
    const attributes = { source: 's', type: 't', routing: { target: 'worker' } }
    const part = { code: 1, data: new Uint8Array(MIB) }
    for (let sequence = 1; sequence <= 5; sequence++) {
      const id = String(sequence)
      const job = { id, time: 0, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined, ...NO_VALUE }
      table.apply(
        { version: COMMAND_VERSION, time: 0, limits, items: [{ kind: 'job', owner: 'o', zone: '', attributes, job }] },
        sequence
      )
    }
    for (let sequence = 1; sequence <= 5; sequence++) {
      const update = {
        kind: 'progress',
        agent: 'worker',
        id: String(sequence),
        sequence,
        attempt: 1,
        worker: 'w'
      } as const
      table.apply(
        {
          version: COMMAND_VERSION,
          time: 0,
          limits,
          items: Array.from({ length: 60 }, (_, position) => ({ ...update, position, ...part }))
        },
        5 + sequence
      )
    }
    assert.ok(table.backlogBytes <= MAX_PROGRESS_BYTES + 8 * (MIB + RECORD_OVERHEAD), `${table.backlogBytes} bytes`)
    assert.deepEqual([table.progress.get(0)!.dropped, table.progress.get(4)!.dropped], [0, 59])
  })
})
