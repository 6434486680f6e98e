/** Gossipsub peer scoring parameters. */

import type { GossipsubOpts } from '@libp2p/gossipsub'

/**
 * Score per recent violation. A fifth of the ban threshold stops gossip with the peer, and all of it graylists the
 * peer.
 */
const VIOLATION_WEIGHT = -10
/** A score between the publish and gossip thresholds. Such peers exchange their own messages, and nothing else. */
const DIRECT_ONLY = -501

/**
 * See "GossipSub: Attack-Resilient Message Propagation" (Vyzovitis et al., 2020, section 4). Unless noted, thresholds
 * and weights are Filecoin's (lotus, `node/modules/lp2p/pubsub.go`).
 *
 * Delivery scores (P1 to P3) are off because traffic depends on the application and most channels are idle. The
 * colocation penalty (P6) is off because it isolates hosts behind one NAT; the gate limits those instead. `refusals`
 * supplies P5, the peer's recent violations on any protocol.
 *
 * A publisher sends its message to every subscriber that it is connected to. Between two nodes that are connected to all
 * publishers, forwarding would only add copies, up to twelve of them on a slow link. `forwardsWith` is false for such a peer.
 */
export function scores(
  refusals: (peer: string) => number,
  forwardsWith: (peer: string) => boolean
): Pick<Partial<GossipsubOpts>, 'scoreParams' | 'scoreThresholds'> {
  return {
    scoreParams: {
      appSpecificScore: (peer) => Math.min(VIOLATION_WEIGHT * refusals(peer), forwardsWith(peer) ? 0 : DIRECT_ONLY),
      appSpecificWeight: 1,
      IPColocationFactorWeight: 0,
      // P7 penalises early grafts and undelivered announcements. During a local event loop stall, every peer appears to
      // break up to ten promises per second, which this decay holds at the threshold. Filecoin's values would drop all
      // peers after a stall.
      behaviourPenaltyWeight: -10,
      behaviourPenaltyThreshold: 100,
      behaviourPenaltyDecay: 0.9,
      decayInterval: 1_000,
      decayToZero: 0.01,
      retainScore: 60_000
    },
    scoreThresholds: {
      gossipThreshold: -500,
      publishThreshold: -1_000,
      graylistThreshold: -2_500,
      acceptPXThreshold: 1_000,
      opportunisticGraftThreshold: 3.5
    }
  }
}
