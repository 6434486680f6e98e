import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

export interface Endpoint {
  readonly host: string
  readonly transport: 'tcp' | 'udp'
  readonly port: number
}

/** Binds the port and releases it. Resolves with the error code, or undefined on success. */
export function probePort({ host, transport, port }: Endpoint): Promise<string | undefined> {
  return new Promise((resolve) => {
    const failed = (error: NodeJS.ErrnoException): void => resolve(error.code ?? error.message)
    if (transport === 'udp') {
      const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4')
      socket.once('error', (error) => socket.close(() => failed(error)))
      socket.bind({ port, address: host, exclusive: true }, () => socket.close(() => resolve(undefined)))
      return
    }
    const server = createServer().once('error', failed)
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)))
  })
}
