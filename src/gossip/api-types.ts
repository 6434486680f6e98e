import type { Payload } from '../../protocols/envelope/message/message.ts'
import type { GossipMap, GossipSet, ListenOptions, MapOptions, Rumour, SpreadOptions } from './types.ts'

/** The `node.gossip` API: rumours, and eventually consistent maps and sets that need no coordinator. */
export interface Gossip {
  /**
   * Sends a rumour to every live node, including partitioned nodes that reconnect before it expires. Resolves once it
   * is signed and passed to the broadcast. Rumours from one event-loop iteration share a packet. Delivery is unordered.
   * On a node that has not joined, it waits up to 5 s and then rejects with `ERR_NOT_JOINED`.
   *
   * Rejects with `ERR_INVALID_TOPIC`, `ERR_CONFIG`, `ERR_UNREPRESENTABLE`, `ERR_MESSAGE_TOO_LARGE` (over 64 KiB after
   * compression), `ERR_QUEUE_FULL` (this node has 16 MiB of unexpired rumours), `ERR_FORBIDDEN` or `ERR_STOPPED`.
   *
   * @example
   * await node.gossip.spread('config.changed', { limit: 40 }, { ttl: 60_000 })
   */
  spread(topic: string, data: unknown, options?: SpreadOptions): Promise<{ id: string }>
  /**
   * Yields each matching rumour once, including this node's own: first the unexpired ones, then new ones. `*` matches
   * one token, and a final `>` matches one or more. Ends when the node stops, the loop exits or `signal` aborts. Throws
   * `ERR_INVALID_TOPIC`, `ERR_CONFIG` or `ERR_STOPPED`.
   *
   * @example
   * for await (const { message, hops, origin } of node.gossip.listen('config.*')) {
   *   console.log(message.data, hops, origin)
   * }
   */
  listen(pattern: string, options?: ListenOptions): AsyncIterableIterator<Rumour>
  /**
   * Opens a replicated map or set. Calls with the same name share one replica. Throws `ERR_CONFIG`, `ERR_NO_DATA_DIR`
   * (for `durable`), `ERR_LIMIT` (1,000 are open), `ERR_FORBIDDEN` or `ERR_STOPPED`.
   *
   * @example
   * const flags = node.gossip.map('flags')
   * flags.set('dark-mode', true)
   * const online = node.gossip.map('online', { kind: 'observed-remove-set' })
   * online.add(node.name)
   */
  map<T = Payload>(name: string, options: MapOptions & { kind: 'observed-remove-set' }): GossipSet<T>
  map<V = Payload>(name: string, options?: MapOptions & { kind?: 'last-writer-wins-map' | undefined }): GossipMap<V>
}
