import type { TLSSocket } from 'node:tls'
import { MeshError } from '../../../protocols/errors.ts'

/** Converts a client's failed TLS handshake to a MeshError. */
export function refusalOf(socket: TLSSocket, cause: Error): MeshError {
  // Node.js reports an untrusted certificate only in this property.
  const code: unknown = socket.authorizationError
  // Node.js has no code for a revocation list of another scope.
  const why = code === 'UNSPECIFIED' ? `${code}. If crl is set, check that a list in it covers the certificate.` : code
  return why
    ? new MeshError('ERR_UNTRUSTED', `The client certificate is not trusted: ${why}`, { cause })
    : new MeshError('ERR_PROTOCOL', cause.message, { cause })
}
