/** Starts Restate servers. They look for updates even with telemetry disabled, so they run only in isolation. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type RunningBroker, startBroker } from '../baselines/broker.ts'
import { assertIsolated } from '../harness/isolation.ts'

/** The package's own command is a wrapper, whose process id would not be the server's. */
const PROGRAM = `@restatedev/restate-server-${process.platform}-${process.arch}/bin/restate-server`
/** On two cores, one partition is faster than the default of 24. */
export const PARTITIONS = Number(process.env['BENCH_RESTATE_PARTITIONS'] ?? 1)

export interface RestateCluster extends Disposable {
  readonly pids: readonly number[]
  readonly adminPort: number
  readonly ingressPorts: readonly number[]
}

/** Every port of a private namespace is free. */
const portsOf = (node: number) => ({ fabric: 5_122 + node, ingress: 8_080 + node, admin: 9_070 + node })
const addressOf = (node: number): string => `http://127.0.0.1:${portsOf(node).fabric}`

/** Resolves once the processes run, which is before they accept calls. */
export async function startRestate(count: number): Promise<RestateCluster> {
  assertIsolated('Restate')
  const command = fileURLToPath(import.meta.resolve(PROGRAM))
  const nodes = Array.from({ length: count }, (_, node) => node)
  const servers: RunningBroker[] = []
  for (const node of nodes) {
    servers.push(await startBroker({ command, args: (_, path) => ['--config-file', configure(path, node, nodes)] }))
  }
  return {
    pids: servers.map(({ pid }) => pid),
    adminPort: portsOf(0).admin,
    ingressPorts: nodes.map((node) => portsOf(node).ingress),
    [Symbol.dispose]() {
      for (const { stop } of servers) stop()
    }
  }
}

/** Writes a node's configuration file, and returns its path. Each record is synced on a majority of the nodes. */
function configure(path: string, node: number, nodes: readonly number[]): string {
  const { fabric, ingress, admin } = portsOf(node)
  const lines = [
    `node-name = "node-${node}"`,
    `base-dir = ${JSON.stringify(path)}`,
    'listen-mode = "tcp"',
    `bind-address = "127.0.0.1:${fabric}"`,
    `advertised-address = "${addressOf(node)}"`,
    `auto-provision = ${node === 0}`,
    `default-replication = ${Math.floor(nodes.length / 2) + 1}`,
    `default-num-partitions = ${PARTITIONS}`,
    // A new node is suspect, and gets no work, for this long.
    'gossip-suspect-interval = "500ms"',
    'disable-telemetry = true',
    'log-filter = "error"',
    'log-server.rocksdb-disable-wal-fsync = false',
    `metadata-client.addresses = ${JSON.stringify(nodes.map(addressOf))}`,
    `ingress.bind-address = "127.0.0.1:${ingress}"`,
    `admin.bind-address = "127.0.0.1:${admin}"`
  ]
  const file = join(path, 'restate.toml')
  writeFileSync(file, `${lines.join('\n')}\n`)
  return file
}
