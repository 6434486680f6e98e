/**
 * What a node counts of messages that did not go their plain way, from its start on. Fields of one object, because some of
 * them are written for each message.
 */
export class Counters {
  /** At-most-once messages lost here: no room, expired, given up by their handler, or their link closed before they left. */
  dropped = 0
  /** Messages and requests told `ERR_QUEUE_FULL` by an agent here. */
  refused = 0
  /** Messages that made room for a newer one, by `overflow: 'drop-oldest'`. */
  droppedOldest = 0
  /** Messages that found no room, by `overflow: 'drop-newest'`. */
  droppedNewest = 0
  /** Messages written to disk, by `overflow: 'spill-to-disk'`. */
  spilled = 0
  /** Of those, messages that a former life of this node had left there. */
  reclaimed = 0
  /** Messages sent on to somebody else, by `overflow: 'redirect'`. */
  redirected = 0
  /** Messages and requests told `ERR_OVERLOADED`, or dropped, because this node was overloaded. */
  shed = 0
  /** Messages, requests, publications and whatever else the rules of `authority` have refused here. */
  forbidden = 0
  /** Requests and acknowledged messages that waited because as much was under way to their agents as these answer in time. */
  throttled = 0
  /** Messages sent by datagram that were lost on their way, as far as their receivers' acknowledgements tell. */
  datagramsLost = 0
  /** Messages that came by datagram behind what follows them in causal order: dropped, or handed out where they are acknowledged. */
  datagramsLate = 0
  /** Datagrams that were not taken: nobody's, forged, or copies of what had come. */
  datagramsRefused = 0
  /** Messages and requests told `ERR_UNTRUSTED`, or dropped, because they lacked the protection that they must have. */
  unprotected = 0
  /** Certificates of agents that were not taken: forged, over, revoked, or before their time. */
  keysRefused = 0
  /** Connections that were not let in: of whom is not allowed, and of peers and subnets that have too many. */
  connectionsRefused = 0
  /** Streams of other nodes that were reset for what came over them. */
  streamsRefused = 0
  /** Hosts outside the mesh that were not let in over HTTP/2 or Erlang's protocol, or lost a request or their connection by what they did. */
  outsidersRefused = 0
  /** Publications that subscriptions here have dropped, whatever their strategy, and rumours that listeners had no room for. */
  subscriptionsDropped = 0
  /** Spans that were not exported: no room, or the exporter would not have them. */
  spansDropped = 0
}
