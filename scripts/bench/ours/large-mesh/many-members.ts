/** Measures what thousands of simulated members cost a whole node in the test kit. */
import { CHANGES, createCrowd } from '../../../../test/kit/simulated-members.ts'
import { trafficCounter } from '../../../../test/kit/traffic-counter.ts'
import { held } from '../../harness/heap.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { FIGURES } from './figures.ts'

const NODES = 4
/** Virtual ms between two changes. Each is therefore handled on its own. */
const CHANGE_INTERVAL_MS = 200
/** Longer than the minute for which views keep dead members. */
const SETTLING_MS = 90_000
const IDLE_MS = 300_000

/**
 * `size` members join at once, and `messages` changes follow. All figures are per whole node. They include the simulated
 * network, and exclude encryption and the Ed25519 check of each record.
 */
export const manyMembers: Solo = async ({ size, messages }, schedule) => {
  await using crowd = await createCrowd({ nodes: NODES, identities: size + messages })
  const { mesh, standIn } = crowd
  const count = trafficCounter(mesh)
  for (const node of mesh.nodes) await (await node.agent(node.name)).subscribe('news').ready
  const before = await held()

  const joining = new Stopwatch()
  for (let i = 0; i < size; i++) await standIn.apply('join')
  await mesh.advance(10_000)
  const joinSeconds = joining.cpuSeconds
  await mesh.advance(SETTLING_MS)
  const heap = (await held()).heap - before.heap

  let changeBytes = 0
  const churn = await schedule(async () => {
    const watch = new Stopwatch()
    for (let i = 0; i < messages; i++) {
      await standIn.apply(CHANGES[i % CHANGES.length]!)
      changeBytes += (await count(CHANGE_INTERVAL_MS)).bytes
    }
    return { messages, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds }
  })
  await mesh.advance(SETTLING_MS)

  const idling = new Stopwatch()
  const { bytes } = await count(IDLE_MS)
  const idleSeconds = idling.cpuSeconds
  for (const node of mesh.nodes) {
    const [listed, live] = [node.peers().length, NODES - 1 + standIn.live.length]
    if (listed !== live) throw new Error(`${node.name} lists ${listed} peers instead of ${live}.`)
  }
  const extra = {
    'CPU µs/member to join': (1e6 * joinSeconds) / size / NODES,
    [FIGURES.changeCpu]: (1e6 * churn.cpuSeconds) / messages / NODES,
    'B/change': changeBytes / messages / NODES,
    [FIGURES.idleCpu]: (100 * idleSeconds) / (IDLE_MS / 1e3) / NODES,
    'idle B/s': bytes / (IDLE_MS / 1e3) / NODES,
    [FIGURES.memberHeap]: heap / size / NODES
  }
  return { ...churn, peakMiB: 0, extra }
}
