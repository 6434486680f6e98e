import type { TLSSocket } from 'node:tls'
import { MeshError } from '../../../protocols/errors.ts'

/** Converts a client's failed TLS handshake to a MeshError. */
export function refusalOf(socket: TLSSocket, cause: Error): MeshError {
  // Node.js reports an untrusted certificate only in this property.
  const why: unknown = socket.authorizationError
  return why
    ? new MeshError('ERR_UNTRUSTED', `The client certificate is not trusted: ${why}`, { cause })
    : new MeshError('ERR_PROTOCOL', cause.message, { cause })
}
