/** Mutants of the measure of progress, and of the check for dead connections. */

import type { Mutant } from './types.ts'

const guarantee = 'a slow link breaks nothing'
const scenario = 'slow-link-messages'

export const slowLinks: readonly Mutant[] = [
  {
    name: 'a dead connection stays beside the new one',
    guarantee,
    scenario,
    soon: true,
    file: 'src/network/core/connection-check.ts',
    find: 'this.#options.abort(connection)',
    replace: ''
  },
  {
    name: 'a receiver does not report its progress',
    guarantee,
    scenario,
    file: 'src/links/progress.ts',
    find: 'encodeProgress({ received: link.read,',
    replace: 'encodeProgress({ received: 0,'
  },
  {
    name: 'a large answer shares the link of small calls',
    guarantee,
    scenario,
    file: 'src/delivery/requests/remote-calls.ts',
    find: "laneOfStream(lane), paths.transport(peer, 'bulk'), security?.securitySpec, true)",
    replace: 'lane, paths.transport(peer, lane), security?.securitySpec)'
  },
  {
    name: 'a frame has a fixed deadline',
    guarantee,
    scenario,
    file: 'src/links/progress.ts',
    find: 'else this.steadyUntil = creditedUntil(this.steadyUntil, bytes, now)',
    replace: ''
  },
  {
    name: 'a timeout starts before the peer has the last byte',
    guarantee,
    scenario,
    file: 'src/links/progress.ts',
    find: 'this.#sent.follow(written + queued)',
    replace: '{ end: 0, arrivedAt: 0 }'
  },
  {
    name: "a receiver trusts a broadcast's timestamp",
    guarantee,
    scenario: 'slow-link-order',
    file: 'src/causality/core/late-broadcasts.ts',
    find: 'source.clockLead = time - askedAt',
    replace: ''
  },
  {
    name: 'a publisher forgets that its clock was set back',
    guarantee,
    scenario: 'slow-link-order',
    file: 'src/pubsub/broadcast/core/packet-clock.ts',
    find: 'Math.max(wall, ...readings)',
    replace: 'wall'
  }
]
