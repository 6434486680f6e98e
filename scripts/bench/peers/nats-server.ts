/** Starts `nats-server` and connects the official client to it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type NatsConnection } from '@nats-io/transport-node'
import { type RunningBroker, reach, startBroker } from '../baselines/broker.ts'
import { certificateIn } from './certificate.ts'

/** The returned address holds the port and, with TLS, the certificate. */
export async function startNats(options: { tls: boolean }): Promise<RunningBroker & { address: string }> {
  let ca: string | undefined
  const broker = await startBroker({
    command: 'nats-server',
    args(port, path) {
      // With the default `max_pending`, the server disconnects a subscriber that is slower than its publisher.
      const lines = [`listen: "127.0.0.1:${port}"`, 'max_pending: 1GB', `jetstream { store_dir: "${path}" }`]
      if (options.tls) {
        const { cert, certFile, keyFile } = certificateIn(path)
        ca = cert
        lines.push(`tls { cert_file: "${certFile}", key_file: "${keyFile}" }`)
      }
      const file = join(path, 'nats.conf')
      writeFileSync(file, `${lines.join('\n')}\n`)
      return ['-c', file]
    }
  })
  const probe = await reach(broker.port)
  probe.destroy()
  return { ...broker, address: JSON.stringify({ port: broker.port, ca }) }
}

/** `noAsyncTraces` stops the client from capturing a stack trace for every request. */
export function connectNats(address: string): Promise<NatsConnection> {
  const { port, ca } = JSON.parse(address) as { port: number; ca?: string }
  return connect({ servers: `127.0.0.1:${port}`, noAsyncTraces: true, ...(ca !== undefined && { tls: { ca } }) })
}
