import type { Deliver } from '../messaging/inbound.ts'
import type { Serve } from '../messaging/served-call.ts'

/**
 * A host outside the mesh whose agents this node reaches by another protocol than the links': a mesh beyond HTTP/2, a BEAM
 * node. To whoever sends it is a host like any other, but for what ends at the mesh's border: exactly-once delivery, total
 * order, and that other nodes know of it.
 */
export interface ForeignHost {
  /** Names it in targets, receipts and `explain`: `'https://dc2.example:8443'`, `'shop@127.0.0.1'`. Never a PeerId. */
  readonly peer: string
  readonly transport: 'http2' | 'erlang'
  readonly region: string | undefined
  readonly zone: string | undefined
  /** Takes what agents of this node send there, as the registry takes what is for this node's own. */
  readonly deliver: Deliver
  readonly serve: Serve
}

/** What the node makes of the hosts that a driver can reach. */
export interface ForeignHosts {
  /** From now on whoever names the host reaches any agent there; once more replaces it, and keeps what was announced. */
  up(host: ForeignHost): void
  /** Whoever asks for `agent` alone may be given that one too. */
  announce(peer: string, agent: string): void
  withdraw(peer: string, agent: string): void
  /** ms of a round trip, as measured: weighs in the choice among several. */
  measured(peer: string, rtt: number): void
  down(peer: string): void
}
