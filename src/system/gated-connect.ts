import type { LookupFunction, Socket } from 'node:net'
import type { Gatekeeper } from '../base/ports.ts'

export interface ConnectTarget {
  host: string
  port: number
  lookup?: LookupFunction
}

/**
 * Opens an outbound socket under the node's connection rules. `open` must pass its argument on to `net.connect` or
 * `tls.connect`. A forbidden IP address throws `ERR_FORBIDDEN`; a name without a permitted address makes the socket
 * emit it. In both cases nothing is sent to the host.
 */
export function gatedConnect<S extends Socket>(
  gate: Gatekeeper | undefined,
  { host, port }: ConnectTarget,
  open: (target: ConnectTarget) => S
): S {
  return gate === undefined ? open({ host, port }) : gate.connect(host, (lookup) => open({ host, port, lookup }))
}
