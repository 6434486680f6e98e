import assert from 'node:assert/strict'
import {
  atMostOnceReaders,
  explainRoute,
  type RouteExplanation,
  reliableReaders
} from '../../../src/pubsub/core/explain.ts'
import type { PeerInterest } from '../../../src/pubsub/core/interest.ts'
import { chooseRoute } from '../../../src/pubsub/core/route.ts'

const CHANNEL = 7
const LIMITS = { directFanout: 4, hysteresis: 0.5 }

const peer = (name: string, channels: number[] = [CHANNEL], linked = false): PeerInterest => ({
  peer: name,
  subscribers: 2,
  linked,
  channels: new Set(channels)
})
const peers = (count: number) => Array.from({ length: count }, (_, i) => peer(`p${i}`))

function explained(
  interested: PeerInterest[],
  {
    reliable = [],
    before = false,
    partial = false
  }: { reliable?: PeerInterest[]; before?: boolean; partial?: boolean } = {}
): RouteExplanation {
  const route = chooseRoute(interested, CHANNEL, before, partial, LIMITS, (peers) => ({ peers }))
  const remote = [...atMostOnceReaders(route), ...reliableReaders(reliable)]
  return explainRoute(route, { local: [], remote, members: [] }, partial, LIMITS)
}

describe("the explanation of a topic's route", () => {
  const cases: [string, RouteExplanation, string, RegExp, [string, RegExp] | undefined][] = [
    ['no subscribers', explained([]), 'local', /^no other host/, undefined],
    [
      'one host',
      explained(peers(1)),
      'direct',
      /only subscribed host/,
      ['gossip', /more than 4 hosts on channel 7, which has 1/]
    ],
    ['as many as links are for', explained(peers(4)), 'direct', /each of 4 hosts/, ['gossip', /which has 4/]],
    ['one more', explained(peers(5)), 'gossip', /serves 5 hosts: more than 4$/, ['direct', /each of 5/]],
    ['fewer again', explained(peers(3), { before: true }), 'gossip', /above 4.* fall to 2 /, ['direct', /3/]],
    ['few again', explained(peers(2), { before: true }), 'direct', /each of 2 hosts/, ['gossip', /which has 2/]],
    ['a partial view', explained([], { partial: true }), 'gossip', /view is partial/, ['direct', /does not know/]],
    [
      'at least once',
      explained([], { reliable: peers(1) }),
      'direct',
      /only subscribed host/,
      ['gossip', /which has 0/]
    ]
  ]
  for (const [what, { path, runnersUp }, chosen, reason, other] of cases) {
    it(what, () => {
      assert.equal(path.chosen, chosen)
      assert.match(path.reason, reason)
      assert.equal(runnersUp[0]?.chosen, other?.[0])
      if (other !== undefined) assert.match(runnersUp[0]!.reason, other[1])
    })
  }

  it('gives a path and reason for each host', () => {
    const interested = [...peers(5), peer('slow', [CHANNEL], true), peer('deaf', [])]
    const { readers } = explained(interested, { reliable: [peer('sure')] })
    assert.deepEqual(
      readers.slice(4).map(({ peer, path, delivery }) => [peer, path, delivery]),
      [
        ['p4', 'gossip', 'at-most-once'],
        ['slow', 'direct', 'at-most-once'],
        ['deaf', 'direct', 'at-most-once'],
        ['sure', 'direct', 'at-least-once']
      ]
    )
    assert.match(readers[5]!.reason, /applies backpressure/)
    assert.match(readers[6]!.reason, /has not joined channel 7/)
  })
})
