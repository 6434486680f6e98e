import { setTimeout as sleep } from 'node:timers/promises'
import { createNode } from '../../src/node/create.ts'
import type { Node } from '../../src/node/node.ts'
import { createMesh } from '../../src/testing/index.ts'
import type { SimulatedNodeOptions } from '../../src/testing/mesh.ts'

/** A set of connected nodes, with wait helpers for their clock. */
export interface MeshBackend {
  nodes: readonly Node[]
  run<T>(promise: Promise<T>): Promise<T>
  /** Lets time pass until the condition holds; the test's own time-out bounds it. */
  until(condition: () => boolean): Promise<void>
  stop(): Promise<void>
}

/** `options` apply to every node. */
type CreateBackend = (count: number, options?: SimulatedNodeOptions) => Promise<MeshBackend>

/** Every scenario runs on a simulated and a real mesh, so that programs see the same behaviour on both. */
export const meshes: Record<string, CreateBackend> = {
  'the simulated mesh': simulated,
  'nodes on loopback': loopback,
  'nodes with the stock Noise and Yamux': (count, options) => loopback(count, options, 'stock')
}

async function simulated(count: number, options: SimulatedNodeOptions = {}): Promise<MeshBackend> {
  const nodes = Array.from({ length: count }, () => options)
  const mesh = await createMesh({ nodes, seed: 1, latency: [1, 20], loss: 0.01 })
  return {
    nodes: mesh.nodes,
    run: (promise) => mesh.run(promise),
    async until(condition) {
      while (!condition()) await mesh.advance(10)
    },
    stop: () => mesh.stop()
  }
}

async function loopback(
  count: number,
  given: SimulatedNodeOptions = {},
  implementation: 'built-in' | 'stock' = 'built-in'
): Promise<MeshBackend> {
  const options = { ...given, transports: { implementation } }
  const first = await createNode({ ...options, name: 'node-0' })
  const bootstrap = first.multiaddrs
  const others = Array.from({ length: count - 1 }, (_, i) =>
    createNode({ ...options, name: `node-${i + 1}`, bootstrap })
  )
  const nodes = [first, ...(await Promise.all(others))]
  await Promise.all(nodes.map((node) => node.ready({ peers: count - 1 })))
  return {
    nodes,
    run: (promise) => promise,
    async until(condition) {
      while (!condition()) await sleep(5)
    },
    async stop() {
      await Promise.all(nodes.map((node) => node.stop({ drain: false })))
    }
  }
}

/** Ends a title, so that the fast tier runs the test on real TCP sockets. */
export function tierOf(backend: CreateBackend): string {
  return backend === meshes['nodes on loopback'] ? ' [fast]' : ''
}
