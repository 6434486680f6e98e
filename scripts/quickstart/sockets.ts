/** Tracks this process's sockets, so that the demo can cut them without the node's knowledge. */
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'

const sockets = new Set<Socket>()

for (const channel of ['net.client.socket', 'net.server.socket']) {
  subscribe(channel, (message) => {
    const { socket } = message as { socket: Socket }
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
}

/** Ends every TCP connection with a reset, as a router that has restarted would. Returns their number. */
export function resetConnections(): number {
  const open = [...sockets].filter(({ readyState, remotePort }) => readyState === 'open' && remotePort !== undefined)
  for (const socket of open) socket.resetAndDestroy()
  return open.length
}
