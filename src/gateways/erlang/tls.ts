/** TLS sockets for Erlang distribution (`inet_tls`). */

import { isIP, type Socket } from 'node:net'
import { connect, createServer, type Server, TLSSocket, type TlsOptions } from 'node:tls'
import type { MeshError } from '../../../protocols/errors.ts'
import type { ConnectTarget } from '../../system/gated-connect.ts'
import type { TlsCertificates } from '../../system/tls/certificates.ts'
import { refusalOf } from '../../system/tls/refusal.ts'

/** Requires mutual TLS if a `ca` is configured. */
export function secureServer(
  tls: TlsCertificates,
  own: TlsOptions,
  accept: (socket: Socket) => void,
  refused: (address: string, error: MeshError) => void
): Server {
  const mutual = tls.secure.ca !== undefined
  const options = { ...tls.secure, ...own, requestCert: mutual, rejectUnauthorized: mutual }
  const server = createServer(options, (socket) => (tls.admit(socket) ? accept(socket) : socket.destroy()))
  server.on('tlsClientError', (cause, socket) => refused(socket.remoteAddress ?? '', refusalOf(socket, cause)))
  tls.onChange = (secure) => server.setSecureContext(secure)
  return server
}

export function secureSocket(tls: TlsCertificates, target: ConnectTarget): TLSSocket {
  return connect({ ...tls.secure, rejectUnauthorized: tls.secure.ca !== undefined, ...target })
}

/**
 * Checks that the certificate covers the host in the node name, so that a compromised node cannot impersonate others.
 */
export function certificateCoversNode(socket: Socket, node: string): boolean {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return true
  const host = node.slice(node.indexOf('@') + 1)
  const certificate = socket.getPeerX509Certificate()
  try {
    return (isIP(host) > 0 ? certificate?.checkIP(host) : certificate?.checkHost(host)) !== undefined
  } catch {
    // Node names can contain characters that are invalid in host names.
    return false
  }
}
