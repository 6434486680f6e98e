import { isIP, type Socket } from 'node:net'
import { connect, createServer, type Server, TLSSocket, type TlsOptions } from 'node:tls'
import type { MeshError } from '../../../protocols/errors.ts'
import type { ConnectTarget } from '../gated-connect.ts'
import type { Certificates } from '../tls/certificates.ts'
import { refusalOf } from '../tls/refusal.ts'

/** With a `ca` each side shows who it is, and only those that it signed are let in. */
export function secureServer(
  tls: Certificates,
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

export function secureSocket(tls: Certificates, target: ConnectTarget): TLSSocket {
  return connect({ ...tls.secure, rejectUnauthorized: tls.secure.ca !== undefined, ...target })
}

/** Whether a node that has connected is on the host that its certificate is for: otherwise one that was broken into could be any. */
export function speaksFor(socket: Socket, node: string): boolean {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return true
  const host = node.slice(node.indexOf('@') + 1)
  const certificate = socket.getPeerX509Certificate()
  try {
    return (isIP(host) > 0 ? certificate?.checkIP(host) : certificate?.checkHost(host)) !== undefined
  } catch {
    // The names of nodes can have what those of hosts cannot.
    return false
  }
}
