import { lookup } from 'node:dns/promises'
import { MeshError } from '../../../protocols/errors.ts'
import { isLoopback } from '../listener-config.ts'

/**
 * Returns the listen address for an Erlang node name, or undefined for all interfaces. A host other than loopback
 * requires `tls` to be set or explicitly false. Rejects with `ERR_CONFIG` otherwise.
 */
export async function listenAddressFor(name: string, tls: object | false | undefined): Promise<string | undefined> {
  const host = name.slice(name.indexOf('@') + 1)
  // A host name often resolves to loopback locally and to a routable address elsewhere.
  if (tls !== undefined && !isLoopback(host)) return undefined
  const { address } = await lookup(host, { order: 'ipv4first' }).catch(() => ({ address: '' }))
  if (isLoopback(address)) return address
  const key = 'transports.erlang.tls'
  const message = `${key} must be given to connect with nodes on other hosts. Without TLS, traffic can be read and modified in transit. Set it to false only on a trusted network.`
  throw new MeshError('ERR_CONFIG', message, { details: { key } })
}
