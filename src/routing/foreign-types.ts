import type { Serve } from '../messaging/calls/served-call.ts'
import type { Deliver } from '../messaging/point-to-point/inbound.ts'

/**
 * A host outside the mesh that is reached through a gateway, such as an HTTP/2 server or an Erlang node. It is routed
 * like any node, but lacks exactly-once delivery and total order, and other nodes may not know it.
 */
export interface ForeignHost {
  /**
   * Its name in targets, receipts and explanations, such as `'https://dc2.example:8443'` or `'shop@127.0.0.1'`. Never a
   * peer ID.
   */
  readonly peer: string
  readonly transport: 'http2' | 'erlang'
  readonly region: string | undefined
  readonly zone: string | undefined
  /** Accepts the messages that local agents send to this host. */
  readonly deliver: Deliver
  readonly serve: Serve
}
