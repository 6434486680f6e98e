import assert from 'node:assert/strict'
import { Kind, MOVE_TIMEOUT_MS } from '../../protocols/request-response/constants.ts'
import type { StreamLink } from '../../src/links/link.ts'
import { CallMoves, type MovingCall } from '../../src/messaging/calls/call-moves.ts'
import { linkHosts } from '../links/fixtures.ts'

const SECURE = { terms: 'encrypted' }

/** One call of the peer "client", whose answer is held under ticket 1. */
async function held(bytes: number, security?: object) {
  const { time, a } = await linkHosts(1)
  const events: unknown[] = []
  const linkOf = (peer: string, security?: object) =>
    ({
      peer,
      security,
      writable: true,
      progress: { movedAt: -Infinity },
      sendInOrder: (kind: number) => events.push(kind)
    }) as unknown as StreamLink
  const link = linkOf('client', security)
  const call: MovingCall = {
    link,
    number: 7,
    operation: 'get',
    move: undefined,
    failHeld: () => {},
    cancel: ({ code }) => events.push(code)
  }
  const moves = new CallMoves(a.place.clock)
  moves.hold(call, bytes, () => events.push('written'))
  return { time, moves, link, linkOf, events }
}

describe('CallMoves', () => {
  it('lets only the same peer resume a call, once, and with the same protection', async () => {
    const { moves, linkOf, events } = await held(1, SECURE)
    assert.equal(moves.find(linkOf('other', SECURE), 1), undefined)
    assert.throws(() => moves.find(linkOf('client'), 1), { code: 'ERR_PROTOCOL' })
    assert.throws(() => moves.find(linkOf('client', { terms: 'signed' }), 1), { code: 'ERR_PROTOCOL' })
    await moves.resume(moves.find(linkOf('client', SECURE), 1)!)
    assert.equal(moves.find(linkOf('client', SECURE), 1), undefined)
    assert.deepEqual([events, moves.pending], [[Kind.move, 'written'], false])
  })

  it('makes a peer that resumes nothing wait at 16 MiB, and gives up after a timeout', async () => {
    const { time, moves, link, linkOf, events } = await held(2 ** 24)
    const room = moves.whenRoom(link)
    assert.ok(room !== undefined && moves.whenRoom(linkOf('other')) === undefined)
    assert.equal(moves.whenRoom({ ...link, lane: 'control' } as StreamLink), undefined, 'high priority does not wait')
    await time.advance(MOVE_TIMEOUT_MS)
    await room
    assert.deepEqual([events, moves.pending], [[Kind.move, Kind.cancel, 'ERR_TIMEOUT'], false])
  })

  it('discards only the cancelled call', async () => {
    const { moves, link } = await held(1)
    moves.discard(link, 8)
    assert.equal(moves.pending, true)
    moves.discard(link, 7)
    assert.equal(moves.pending, false)
  })
})
