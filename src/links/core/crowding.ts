/**
 * Notices that several connections compete for this node's network link. They then fill the router's queue together, and
 * any of the node's connections can lose packets and stall for seconds.
 */

const MIN_PEERS = 3
/** A backlog counts if it has advanced within this time. */
const RECENT_MS = 5_000
/** A stalled connection retransmits only after its backoff, which may end long after the others have finished. */
const MEMORY_MS = 15_000

interface MeasuredLink {
  readonly peer: string
  readonly progress: { readonly movedAt: number }
}

/** Returns undefined if the links do not compete now. Times are monotonic ms. */
export function crowdedUntil(links: Iterable<MeasuredLink>, now: number): number | undefined {
  const peers = new Set<string>()
  for (const { peer, progress } of links) {
    if (now - progress.movedAt < RECENT_MS && peers.add(peer).size >= MIN_PEERS) return now + MEMORY_MS
  }
  return undefined
}
