import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/mesh.ts'

/** In bytes per second and ms. */
export interface Path {
  bandwidth: number
  roundTrip: number
}

export const SLOW: Path = { bandwidth: 32_000, roundTrip: 600 }

/** Node 1 is behind the slow link. */
export async function slowMesh(
  options: Partial<MeshOptions> = {},
  { bandwidth, roundTrip }: Path = SLOW
): Promise<Mesh> {
  const mesh = await createMesh({ nodes: 2, ...options, ready: false })
  mesh.setLink(1, { bandwidth, latency: [roundTrip / 2, roundTrip / 2] })
  await mesh.run(Promise.all(mesh.nodes.map((node) => node.ready({ peers: mesh.nodes.length - 1 }))))
  await mesh.advance(5_000)
  return mesh
}

/** Incompressible data whose first byte is `index`. */
export function payload(bytes: number, index = 0): Uint8Array {
  return randomBytes(bytes).fill(index, 0, 1)
}

export function indexOf({ data }: { data?: unknown }): number {
  return (data as Uint8Array)[0]!
}

export async function advanceUntil(mesh: Mesh, isDone: () => boolean, limit = 120_000): Promise<void> {
  for (const end = mesh.now + limit; !isDone() && mesh.now < end; ) await mesh.advance(100)
}

/** All bytes that node 1 has received. */
function downloaded(mesh: Mesh): number {
  const lines = mesh.trace.lines.map((line) => line.split(' '))
  return lines.reduce((sum, [, from, to, , , bytes]) => sum + (to === 'node-1' && from !== to ? Number(bytes) : 0), 0)
}

/** Waits for late copies, and checks that node 1 has received about `bytes`. */
export async function assertCrossedOnce(mesh: Mesh, bytes: number): Promise<void> {
  await mesh.advance(15_000)
  const ratio = downloaded(mesh) / bytes
  assert.ok(ratio >= 1 && ratio <= 1.2, `${ratio} times the bytes crossed the link`)
}
