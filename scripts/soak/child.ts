// A child process of the soak test. It runs one node or all short-lived peers, and reports its work and its memory.
import { once } from 'node:events'
import { createNode } from '../../src/index.ts'
import type { Report } from './ledger.ts'
import { FINISH_MS, type Operation, repeat } from './operation.ts'
import { frontWorkload, reportFaults, startWorker } from './replicated-workload.ts'
import type { Sample } from './verdict.ts'
import { OPTIONS, VOTERS, visitorWorkload, voterWorkload } from './workload.ts'

export type Setup = { bootstrap: string[] } & (
  | { role: 'voter'; index: number; dataDir: string }
  | { role: 'worker'; isReplaced: boolean }
  | { role: 'front' }
  | { role: 'visitors'; voters: string[] }
)

export interface Listening {
  peer: string
  addresses: string[]
}

export type ChildMessage = Report | { kind: 'reply'; value?: Listening | Omit<Sample, 'minute'> }

const operations: Sample['operations'] = {}
const send = (message: ChildMessage): Promise<void> => new Promise((sent) => process.send!(message, () => sent()))

async function prepare(setup: Setup): Promise<Operation[]> {
  if (setup.role === 'visitors') return visitorWorkload(setup.bootstrap, setup.voters, send)
  const storage = setup.role === 'voter' && { dataDir: setup.dataDir, controlPlane: { expect: VOTERS } }
  const node = await createNode({ bootstrap: setup.bootstrap, ...OPTIONS, ...storage })
  process.once('SIGTERM', () => node.stop().then(() => process.exit()))
  void reportFaults(node, send)
  if (setup.role === 'voter') {
    void send({ kind: 'reply', value: { peer: String(node.peerId), addresses: node.multiaddrs.map(String) } })
    const [voters] = await once(process, 'message')
    return voterWorkload(node, setup.index, voters)
  }
  await node.ready({ peers: VOTERS, timeout: FINISH_MS })
  if (setup.role === 'front') return frontWorkload(node, send)
  await startWorker(node, setup.isReplaced, send)
  return []
}

function measure(): Omit<Sample, 'minute'> {
  // An ordinary collection leaves several megabytes that V8 frees only under memory pressure.
  gc!({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  const { user, system } = process.cpuUsage()
  return { heap: heapUsed, buffers: arrayBuffers, cpuSeconds: (user + system) / 1e6, operations }
}

process.on('disconnect', () => process.exit())
for (const operation of await prepare(JSON.parse(process.argv[2]!))) void repeat(operation, operations)
process.on('message', () => send({ kind: 'reply', value: measure() }))
await send({ kind: 'reply' })
