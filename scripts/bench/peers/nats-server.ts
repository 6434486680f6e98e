/** Starts `nats-server` and connects the official client to it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type NatsConnection } from '@nats-io/transport-node'
import { type RunningBroker, reach, startBroker } from '../baselines/broker.ts'
import { certificateIn } from './certificate.ts'

interface NatsOptions {
  tls: boolean
  /** The address of a host in a test network. The server then listens on all interfaces of that host. */
  ip?: string
  /** More lines for the configuration file. */
  settings?: readonly string[]
}

/** The returned address holds the port and, with TLS, the certificate. */
export async function startNats(options: NatsOptions): Promise<RunningBroker & { address: string }> {
  const { ip, settings = [] } = options
  const host = ip === undefined ? '127.0.0.1' : '0.0.0.0'
  let ca: string | undefined
  const broker = await startBroker({
    command: 'nats-server',
    args(port, path) {
      // With the default `max_pending`, the server disconnects a subscriber that is slower than its publisher.
      const lines = [`listen: "${host}:${port}"`, 'max_pending: 1GB', `jetstream { store_dir: "${path}" }`, ...settings]
      if (options.tls) {
        const { cert, certFile, keyFile } = certificateIn(path)
        ca = cert
        lines.push(`tls { cert_file: "${certFile}", key_file: "${keyFile}", timeout: 30 }`)
      }
      const file = join(path, 'nats.conf')
      writeFileSync(file, `${lines.join('\n')}\n`)
      return ['-c', file]
    }
  })
  const probe = await reach(broker.port)
  probe.destroy()
  return { ...broker, address: JSON.stringify({ ip, port: broker.port, ca }) }
}

/** `noAsyncTraces` stops the client from capturing a stack trace for every request. */
export function connectNats(address: string): Promise<NatsConnection> {
  const { ip = '127.0.0.1', port, ca } = JSON.parse(address) as { ip?: string; port: number; ca?: string }
  const tls = ca === undefined ? undefined : { ca, servername: 'localhost' }
  return connect({ servers: `${ip}:${port}`, noAsyncTraces: true, ...(tls && { tls }) })
}
