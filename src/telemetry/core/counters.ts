/** Counts of dropped, refused and diverted traffic since the node started. Plain fields keep increments cheap. */
export class Counters {
  /**
   * At-most-once messages lost to a full queue, expiry, a handler failure or a link that closed before they were sent.
   */
  dropped = 0
  /** Messages and requests that a local agent rejected with `ERR_QUEUE_FULL`. */
  refused = 0
  /** Messages evicted by `overflow: 'drop-oldest'`. */
  droppedOldest = 0
  /** Messages discarded by `overflow: 'drop-newest'`. */
  droppedNewest = 0
  /** Messages written to disk, by `overflow: 'spill-to-disk'`. */
  spilled = 0
  /** Spilled messages recovered from an earlier run of this node. */
  reclaimed = 0
  /** Messages forwarded by `overflow: 'redirect'`. */
  redirected = 0
  /** Messages and requests dropped or rejected with `ERR_OVERLOADED` because this node was overloaded. */
  shed = 0
  /** Operations denied by the `authority` rules. */
  forbidden = 0
  /** Requests and acknowledged messages that waited for their target's adaptive concurrency limit. */
  throttled = 0
  /** Messages sent by datagram that were detected as lost. */
  datagramsLost = 0
  /**
   * Datagram messages that arrived after a causal successor. They are delivered only if they need an acknowledgement.
   */
  datagramsLate = 0
  /** Datagrams rejected as unknown, forged or duplicate. */
  datagramsRefused = 0
  /** Messages and requests dropped or rejected with `ERR_UNTRUSTED` because they lacked required protection. */
  unprotected = 0
  /** Agent certificates rejected as forged, expired, revoked or not yet valid. */
  keysRefused = 0
  /** Connections rejected by connection rules or limits. */
  connectionsRefused = 0
  /** Peers' streams that were reset for a protocol violation. */
  streamsRefused = 0
  /** Gateway clients that were rejected, or lost a request or connection for a violation. */
  outsidersRefused = 0
  /** Publications and rumours dropped by full local subscriptions and listeners. */
  subscriptionsDropped = 0
  /** Spans lost to a full queue or a failed export. */
  spansDropped = 0
}
