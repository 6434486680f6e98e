/** Rejects TCP connections by address before Node.js creates a Socket for them. */

import type { Server } from 'node:net'

/** Node's internal handle of an accepted connection. */
interface Accepted {
  getpeername(name: { address?: string | undefined }): unknown
  /** Sends RST, which avoids TIME_WAIT. */
  reset(): unknown
}

/** Node's internal handle of a listening server. */
interface Listening {
  onconnection(this: Listening, error: unknown, accepted: Accepted | undefined): void
}

/**
 * Node's `blockList` lets through clients that have already disconnected. Each then costs a Socket and a libp2p
 * connection object, about four times the CPU of rejecting it here.
 */
export function filterAccepts(server: Server, refuses: (ip: string) => boolean): void {
  server.on('listening', () => {
    const listening = (server as unknown as { _handle?: Listening })._handle
    if (typeof listening?.onconnection !== 'function') {
      // The runtime cannot be pinned, and the connection gater enforces the same rules a step later.
      process.emitWarning('This runtime cannot reject TCP connections early. Connection floods will cost more CPU.')
      return
    }
    const accept = listening.onconnection
    const name: { address?: string | undefined } = {}
    listening.onconnection = function (error, accepted) {
      if (accepted !== undefined) {
        name.address = undefined
        accepted.getpeername(name)
        if (name.address === undefined || refuses(name.address)) return void accepted.reset()
      }
      accept.call(this, error, accepted)
    }
  })
}
