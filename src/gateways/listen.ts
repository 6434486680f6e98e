/** Opens the TCP listeners of gateways. */

import { once } from 'node:events'
import type { AddressInfo, Server, Socket } from 'node:net'
import type { Gatekeeper } from '../base/ports.ts'

export interface ListenOptions {
  readonly gate: Gatekeeper | undefined
  /** Undefined means all interfaces. */
  readonly host: string | undefined
  /** 0 picks a free port. */
  readonly port: number
}

/** Listens behind the node's connection limits. Rejects with the system's error. */
export async function listen(server: Server, { gate, host, port }: ListenOptions): Promise<void> {
  gate?.guardServer(server)
  server.on('connection', (socket: Socket) => gate?.trackSocket(socket))
  await once(server.listen({ port, host, exclusive: true }), 'listening')
  // Accept errors, such as running out of file descriptors, would otherwise be unhandled.
  server.on('error', () => {})
}

/** Undefined unless the server is listening. */
export function urlOf(server: Server | undefined, scheme: string, path = ''): string | undefined {
  const { family, address, port } = (server?.address() ?? {}) as Partial<AddressInfo>
  return address && `${scheme}://${family === 'IPv6' ? `[${address}]` : address}:${port}${path}`
}
