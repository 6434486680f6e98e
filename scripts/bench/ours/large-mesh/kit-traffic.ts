/** Counts the traffic of a large mesh in the test kit: while it is idle, and after one node has crashed. */
import { createMesh, type Mesh } from '../../../../src/testing/index.ts'
import { trafficCounter } from '../../../../test/kit/traffic-counter.ts'
import { Stopwatch } from '../../harness/stopwatch.ts'
import type { Solo } from '../../harness/types.ts'
import { FIGURES } from './figures.ts'

/** Virtual ms in which the connections of the join close, and HyParView's shuffles slow down. */
const SETTLING_MS = 130_000
/** Virtual ms of each measurement. It is the period of the shuffles, so that both measurements include as many. */
const WINDOW_MS = 160_000

/**
 * One node crashes unless `messages` is 0. The crash's figures are those beyond the idle traffic. Bytes are those of
 * frames, without handshakes and packet headers.
 */
export const kitTraffic: Solo = async ({ size, messages }) => {
  const watch = new Stopwatch()
  // The default overlay ends up as this one, but nodes that start together would first build much of a full mesh.
  const mesh = await createMesh({ nodes: Array(size).fill({ overlay: { type: 'hyparview' } }), ready: false })
  const count = trafficCounter(mesh)
  try {
    await count(SETTLING_MS)
    expectPeers(mesh.nodes, size - 1)
    const idle = await count(WINDOW_MS)
    const extra: Record<string, number> = {
      [FIGURES.idleBytes]: idle.bytes / size / (WINDOW_MS / 1e3),
      'idle handshakes/h/node': idle.handshakes / size / (WINDOW_MS / 3.6e6)
    }
    if (messages > 0) {
      mesh.crash(size - 1)
      const crash = await count(WINDOW_MS)
      expectPeers(mesh.nodes.slice(0, -1), size - 2)
      extra[FIGURES.crashBytes] = (crash.bytes - idle.bytes) / 1e6
      extra[FIGURES.crashHandshakes] = crash.handshakes - idle.handshakes
    }
    return { messages: size, seconds: watch.seconds, cpuSeconds: watch.cpuSeconds, peakMiB: 0, extra }
  } finally {
    // A graceful stop of every node would take as long as the measurement.
    for (const i of mesh.nodes.keys()) mesh.crash(i)
  }
}

function expectPeers(nodes: Mesh['nodes'], count: number): void {
  for (const node of nodes) {
    const { length } = node.peers()
    if (length !== count) throw new Error(`${node.name} lists ${length} peers instead of ${count}.`)
  }
}
