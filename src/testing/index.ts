/** Entry point of `phoenix-mesh/testing`: real nodes on a simulated network with a virtual clock. */

import '../system/assert-node-version.ts'

export type { Damage } from '../storage/folder/integrity.ts'
export type { DiskConditions, DiskSnapshot } from './disk.ts'
export type { LinkConditions, NetworkConditions } from './medium.ts'
export { createMesh, type Mesh, type MeshOptions, type RunOptions, type SimulatedNodeOptions } from './mesh.ts'
export type { Trace } from './trace.ts'
