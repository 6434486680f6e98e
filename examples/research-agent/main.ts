// Runs the drill, and prints its figures. The logs and the evidence stay in the empty folder given, or in a temporary one.
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createNode } from 'phoenix-mesh'
import { Cluster } from './drill/cluster.ts'
import { Drill } from './drill/drill.ts'
import { figures } from './drill/figures.ts'
import { Provider } from './drill/provider.ts'

const folder = process.argv[2] ?? (await mkdtemp(join(tmpdir(), 'research-agent-')))
await mkdir(folder, { recursive: true })
const log = (line: string) => console.log(`${process.uptime().toFixed(0).padStart(4)} s  ${line}`)
const provider = new Provider()
const cluster = new Cluster(folder)
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => cluster.stop().then(() => process.exit(1)))

try {
  log(`Starting three voters, two gateways and two workers. Their logs are in ${folder}.`)
  await cluster.start(provider.server)
  const node = await createNode({ bootstrap: cluster.bootstrap })
  const evidence = await new Drill(cluster, provider, node, await node.agent('front'))
    .run(log)
    .finally(() => node.stop())
  await writeFile(join(folder, 'evidence.json'), JSON.stringify(evidence))
  log('Every job has ended.\n')
  for (const [name, value] of Object.entries(figures(evidence))) console.log(`${String(value).padStart(6)}  ${name}`)
} finally {
  await cluster.stop()
}
