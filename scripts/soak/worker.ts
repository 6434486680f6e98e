// A child process of the soak test. It runs one long-lived node or all short-lived peers, and reports its memory.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode } from '../../src/index.ts'
import type { Sample } from './verdict.ts'
import { LIMITS, type Operation, residentWorkload, visitorWorkload } from './workload.ts'

export type Setup =
  | { role: 'resident'; bootstrap: string[]; index: number; dataDir: string }
  | { role: 'visitors'; bootstrap: string[]; voters: string[] }

export interface Started {
  peer: string
  addresses: string[]
}

const LOGGED_FAILURES = 3
const operations: Sample['operations'] = {}

/** Runs an operation at its interval, one call at a time, so a slow machine lowers the rate and builds no backlog. */
async function repeat({ name, intervalMs, run }: Operation): Promise<never> {
  const counts = { succeeded: 0, failed: 0 }
  operations[name] = counts
  for (let round = 0; ; round++) {
    const next = sleep(intervalMs)
    try {
      await run(round)
      counts.succeeded++
    } catch (error) {
      if (++counts.failed <= LOGGED_FAILURES) console.error(`${name}: ${error}`)
    }
    await next
  }
}

async function prepare(setup: Setup): Promise<Operation[]> {
  if (setup.role === 'visitors') return visitorWorkload(setup.bootstrap, setup.voters)
  const node = await createNode({ dataDir: setup.dataDir, bootstrap: setup.bootstrap, limits: LIMITS })
  process.send!({ peer: String(node.peerId), addresses: node.multiaddrs.map(String) } satisfies Started)
  const [voters] = await once(process, 'message')
  return residentWorkload(node, setup.index, voters)
}

function measure(): Omit<Sample, 'minute'> {
  // An ordinary collection leaves several megabytes that V8 frees only under memory pressure.
  gc!({ type: 'major', execution: 'sync', flavor: 'last-resort' })
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  const { user, system } = process.cpuUsage()
  return { heap: heapUsed, buffers: arrayBuffers, cpuSeconds: (user + system) / 1e6, operations }
}

process.on('disconnect', () => process.exit())
for (const operation of await prepare(JSON.parse(process.argv[2]!))) void repeat(operation)
process.on('message', () => process.send!(measure()))
process.send!('running')
